//! A relay with its agent, and a client that reads from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::observer_client::ObserverClient;
use hubble_flows::pb::{self, ChangeNotificationType, Flow, GetFlowsRequest, GetFlowsResponse, NodeState};
use hubble_flows::time;
use hubble_flows::transport::{self, Target};
use prost::Message;
use runtime::Process;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::simulated::{Agent, Node, Served};

/// Only a test that fails waits this long.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Scene {
    pub(crate) agent: Agent,
    pub(crate) servers: BTreeMap<String, Served>,
    pub(crate) folder: tempfile::TempDir,
    relay: Target,
    _process: Process,
}

/// A stream of the relay, and what it has said so far.
pub(crate) struct Reading {
    stream: Streaming<GetFlowsResponse>,
    /// The node and the UUID of each.
    pub(crate) flows: Vec<(String, String)>,
    pub(crate) lost: u64,
    /// Node, state and message.
    pub(crate) notices: Vec<(String, NodeState, String)>,
}

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: hubble_relay::Args,
}

// === impl Scene ===

impl Scene {
    pub(crate) async fn start(flags: &[&str]) -> Self {
        let (folder, process) = (tempfile::tempdir().unwrap(), Process::default());
        let socket = folder.path().join("hubble.sock");
        let (agent, peers) = (Agent::start(&socket).unwrap(), format!("--peer-service=unix://{}", socket.display()));
        let line = "relay --cluster-name=east --listen-address=127.0.0.1:0 --disable-client-tls \
                    --retry-timeout=250ms --sort-buffer-drain-timeout=20ms";
        let has_page = flags.iter().any(|flag| flag.starts_with("--ui-listen-address"));
        let no_page = (!has_page).then_some("--ui-listen-address=off");
        let words = line.split(' ').chain([&*peers]).chain(no_page).chain(flags.iter().copied());
        let Line { args } = Line::parse_from(words);
        let relay = Target::Tcp(hubble_relay::start(&process, &args).await.unwrap().to_string());
        Self { agent, servers: BTreeMap::new(), folder, relay, _process: process }
    }

    /// Starts a node, and waits until the relay knows it.
    pub(crate) async fn add(&mut self, node: Node) -> Arc<Node> {
        let node = Arc::new(node);
        self.serve(&node, ChangeNotificationType::PeerAdded).await;
        node
    }

    /// Serves a node at a new address. The old one closes once the relay knows that.
    pub(crate) async fn serve(&mut self, node: &Arc<Node>, kind: ChangeNotificationType) {
        let served = node.serve(None).await.unwrap();
        self.agent.tell(kind, &node.name, Some(served.address));
        self.until_listed(|it| it.name == node.name && it.address == served.address.to_string()).await;
        self.servers.insert(node.name.clone(), served);
    }

    /// The relay's list of nodes, once it has such a one.
    pub(crate) async fn until_listed(&self, is_meant: impl Fn(&pb::Node) -> bool) -> Vec<pb::Node> {
        let listed = async {
            loop {
                match self.client().get_nodes(pb::Empty {}).await.map(|answer| answer.into_inner().nodes) {
                    Ok(nodes) if nodes.iter().any(&is_meant) => return nodes,
                    Err(status) if status.code() != tonic::Code::Unavailable => panic!("{status}"),
                    _ => tokio::time::sleep(Duration::from_millis(5)).await,
                }
            }
        };
        tokio::time::timeout(PATIENCE, listed).await.expect("the relay lists the node")
    }

    /// It takes messages of up to 4 MB, as the stock command does.
    pub(crate) fn client(&self) -> ObserverClient<Channel> {
        ObserverClient::new(transport::channel(self.relay.clone(), PATIENCE, false))
    }

    pub(crate) async fn read(&self, request: GetFlowsRequest) -> Reading {
        let stream = self.client().get_flows(request).await.unwrap().into_inner();
        Reading { stream, flows: Vec::new(), lost: 0, notices: Vec::new() }
    }

    /// New flows, once each node that is served is connected.
    pub(crate) async fn follow(&self) -> Reading {
        let mut reading = self.read(GetFlowsRequest { follow: true, ..Default::default() }).await;
        reading.until(|it| self.servers.keys().all(|name| !it.states(name).is_empty())).await;
        reading
    }
}

// === impl Reading ===

impl Reading {
    pub(crate) async fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            assert!(self.take().await, "the stream has ended after {:?}", self.notices);
        }
    }

    pub(crate) async fn until_flow(&mut self, uuid: &str) {
        self.until(|it| it.flows.iter().any(|flow| flow.1 == uuid)).await;
    }

    pub(crate) async fn until_state(&mut self, node: &str, state: NodeState) {
        self.until(|it| it.states(node).last() == Some(&state)).await;
    }

    pub(crate) async fn whole(mut self) -> Self {
        while self.take().await {}
        self
    }

    pub(crate) fn uuids(&self) -> Vec<&str> {
        self.flows.iter().map(|flow| &*flow.1).collect()
    }

    pub(crate) fn states(&self, node: &str) -> Vec<NodeState> {
        self.notices.iter().filter(|notice| notice.0 == node).map(|notice| notice.1).collect()
    }

    async fn take(&mut self) -> bool {
        let message = tokio::time::timeout(PATIENCE, self.stream.message()).await;
        let message =
            message.unwrap_or_else(|_| panic!("silence after {} flows, {:?}", self.flows.len(), self.notices));
        let Some(GetFlowsResponse { content, node_name, .. }) = message.unwrap() else { return false };
        match content.unwrap() {
            Content::Flow(bytes) => self.flows.push((node_name, Flow::decode(bytes).unwrap().uuid)),
            Content::LostEvents(loss) => self.lost += loss.num_events_lost,
            Content::NodeStatus(event) => {
                let notice = |name: &String| (name.clone(), event.state_change(), event.message.clone());
                self.notices.extend(event.node_names.iter().map(notice));
            }
        }
        true
    }
}

// === impl Node ===

impl Node {
    pub(crate) fn see(&self, uuid: &str) {
        self.see_at(time::now(), uuid, 0);
    }

    /// `padding` makes the flow so many bytes larger.
    pub(crate) fn see_at(&self, at: i64, uuid: &str, padding: usize) {
        let (uuid, node_name, summary) = (uuid.to_owned(), self.name.clone(), "x".repeat(padding));
        self.record(at, Flow { uuid, node_name, summary, ..Flow::default() }.encode_to_vec());
    }
}

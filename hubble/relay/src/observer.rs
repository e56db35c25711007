//! The Observer service of all nodes together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream, StreamExt};
use hubble_flows::pb::{self, NodeState, observer_server};
use hubble_flows::{Filters, Mask};
use prost::Message;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::Args;
use crate::node::{Node, Nodes};
use crate::streams::{self, Limits};

/// Streams at one time: half of what a node serves, so that two relays fit.
const MAX_STREAMS: usize = 32;
/// Unavailable nodes that the status names. The list of nodes has all.
const MAX_NAMED: usize = 100;
/// What is taken of a node's namespaces, and the longest name of one or of a cluster.
const MAX_NAMESPACES: usize = 16_384;
const MAX_NAME: usize = 63;
/// What is taken of a node's stores: one for each cluster of the largest mesh, and the bytes of its problem.
const MAX_STORES: usize = 512;
const MAX_PROBLEM: usize = 256;
/// The bytes of stores, or of namespaces, that all nodes of another cluster add to a list. Clients take 4 MB.
const MAX_OF_REMOTE_CLUSTER: usize = 256 << 10;

type Answer<T> = Result<Response<T>, Status>;

pub(crate) struct Observer {
    nodes: Nodes,
    limits: Limits,
    streams: Arc<Semaphore>,
}

/// The bytes that each other cluster has added to a list.
#[derive(Default)]
struct Shares(BTreeMap<String, usize>);

impl Shares {
    /// Whether an item of this node still fits.
    fn take(&mut self, node: &Node, bytes: usize) -> bool {
        let Some(cluster) = &node.remote_cluster else { return true };
        let used = self.0.entry(cluster.clone()).or_default();
        // An empty item needs room too.
        *used += bytes + 8;
        *used <= MAX_OF_REMOTE_CLUSTER
    }
}

impl Observer {
    pub(crate) fn new(nodes: Nodes, args: &Args) -> Self {
        Self { nodes, limits: Limits::of(args), streams: Arc::new(Semaphore::new(MAX_STREAMS)) }
    }

    /// An empty answer would look like a quiet cluster.
    fn nodes(&self) -> Result<Vec<Arc<Node>>, Status> {
        let nodes: Vec<_> = self.nodes.borrow().values().cloned().collect();
        let none =
            || Status::unavailable("the relay knows no nodes yet: it has not reached the agent of its --peer-service");
        Some(nodes).filter(|nodes| !nodes.is_empty()).ok_or_else(none)
    }
}

#[tonic::async_trait]
impl observer_server::Observer for Observer {
    type GetFlowsStream = BoxStream<'static, Result<pb::GetFlowsResponse, Status>>;
    type GetAgentEventsStream = stream::Empty<Result<pb::GetAgentEventsResponse, Status>>;

    async fn get_flows(&self, request: Request<pb::GetFlowsRequest>) -> Answer<Self::GetFlowsStream> {
        let (request, invalid) = (request.into_inner(), |error: String| Status::invalid_argument(error));
        if request.first && request.follow {
            return Err(invalid("a request cannot both count from the first flow and follow new ones".to_owned()));
        }
        Filters::new(&request.whitelist, &request.blacklist).map_err(|error| invalid(error.to_string()))?;
        Mask::new(request.field_mask.as_ref().map_or(&[][..], |mask| &mask.paths))
            .map_err(|error| invalid(error.to_string()))?;
        let busy = |_| Status::resource_exhausted(format!("the relay already serves {MAX_STREAMS} streams of flows"));
        let (permit, nodes) = (Arc::clone(&self.streams).try_acquire_owned().map_err(busy)?, self.nodes()?);
        let responses = match request.follow {
            true => streams::follow(self.nodes.clone(), request, self.limits).boxed(),
            false => streams::recorded(nodes, request, self.limits).boxed(),
        };
        let responses = responses.map(move |response| {
            let _held = &permit;
            Ok(response)
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn get_agent_events(&self, _: Request<pb::GetAgentEventsRequest>) -> Answer<Self::GetAgentEventsStream> {
        Err(Status::unimplemented("a relay has no agent events: ask the socket of a node"))
    }

    async fn get_nodes(&self, _: Request<pb::Empty>) -> Answer<pb::GetNodesResponse> {
        let (known, mut shares) = (self.nodes()?, Shares::default());
        let mut nodes = join_all(known.iter().cloned().map(describe)).await;
        for (node, described) in known.iter().zip(&mut nodes) {
            described.stores.retain(|store| shares.take(node, store.encoded_len()));
        }
        Ok(Response::new(pb::GetNodesResponse { nodes }))
    }

    async fn get_namespaces(&self, _: Request<pb::Empty>) -> Answer<pb::GetNamespacesResponse> {
        let mut answers = stream::iter(self.nodes()?).map(namespaces).buffer_unordered(64);
        let (mut all, mut shares) = (BTreeSet::new(), Shares::default());
        while let Some((node, names)) = answers.next().await {
            for name in names {
                if !all.contains(&name) && shares.take(&node, name.0.len() + name.1.len()) {
                    all.insert(name);
                }
            }
        }
        let namespaces = all.into_iter().map(|(cluster, namespace)| pb::Namespace { cluster, namespace }).collect();
        Ok(Response::new(pb::GetNamespacesResponse { namespaces }))
    }

    async fn server_status(&self, _: Request<pb::Empty>) -> Answer<pb::ServerStatusResponse> {
        let nodes = self.nodes()?;
        let mut sum = pb::ServerStatusResponse { version: hubble_flows::VERSION.to_owned(), ..Default::default() };
        for (node, status) in nodes.iter().zip(join_all(nodes.iter().map(|node| node.status())).await) {
            let Ok(status) = status else {
                sum.unavailable_nodes.push(node.name().to_owned());
                continue;
            };
            sum.num_flows = sum.num_flows.saturating_add(status.num_flows);
            sum.max_flows = sum.max_flows.saturating_add(status.max_flows);
            sum.seen_flows = sum.seen_flows.saturating_add(status.seen_flows);
            // The longest, because clients divide the flows seen by it.
            sum.uptime_ns = sum.uptime_ns.max(status.uptime_ns);
            sum.flows_rate += Some(status.flows_rate).filter(|rate| (0.0..1e9).contains(rate)).unwrap_or_default();
        }
        sum.num_unavailable_nodes = Some(sum.unavailable_nodes.len() as u32);
        sum.num_connected_nodes = Some((nodes.len() - sum.unavailable_nodes.len()) as u32);
        sum.unavailable_nodes.truncate(MAX_NAMED);
        Ok(Response::new(sum))
    }
}

async fn describe(node: Arc<Node>) -> pb::Node {
    let server_name = node.announced.tls.as_ref().map(|tls| tls.server_name.clone()).unwrap_or_default();
    let (name, address, tls) =
        (node.name().to_owned(), node.announced.address.clone(), pb::Tls { enabled: node.has_tls, server_name });
    let bare = pb::Node { name, address, tls: Some(tls), ..pb::Node::default() };
    match node.status().await {
        Ok(pb::ServerStatusResponse { num_flows, max_flows, seen_flows, uptime_ns, version, mut stores, .. }) => {
            stores.truncate(MAX_STORES);
            stores.retain(|store| store.cluster.len() <= MAX_NAME);
            stores.iter_mut().for_each(|store| store.problem.truncate(store.problem.floor_char_boundary(MAX_PROBLEM)));
            let (mut version, state) = (runtime::printable(&version), NodeState::NodeConnected.into());
            version.truncate(version.floor_char_boundary(MAX_PROBLEM));
            pb::Node { version, state, uptime_ns, num_flows, max_flows, seen_flows, stores, ..bare }
        }
        Err(problem) => pb::Node { state: problem.state.into(), problem: problem.message, ..bare },
    }
}

/// A node of another cluster may name only that cluster's.
async fn namespaces(node: Arc<Node>) -> (Arc<Node>, Vec<(String, String)>) {
    let answer =
        node.ask(|mut client| async move { client.get_namespaces(pb::Empty {}).await }).await.unwrap_or_default();
    let is_name = |name: &str| name.len() <= MAX_NAME && !name.contains(runtime::is_unprintable);
    let is_believed = |it: &pb::Namespace| {
        is_name(&it.cluster)
            && is_name(&it.namespace)
            && node.remote_cluster.as_ref().is_none_or(|own| *own == it.cluster)
    };
    let names = answer
        .namespaces
        .into_iter()
        .filter(is_believed)
        .take(MAX_NAMESPACES)
        .map(|it| (it.cluster, it.namespace))
        .collect();
    (node, names)
}

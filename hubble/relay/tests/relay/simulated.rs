//! Nodes on loopback that serve the flows which they are given, and the agent that names them. The benchmark uses them too.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use anyhow::Result;
use futures_util::stream::{self, BoxStream, StreamExt};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::observer_server::{Observer, ObserverServer};
use hubble_flows::pb::peer_server::{Peer, PeerServer};
use hubble_flows::pb::{self, ChangeNotification, ChangeNotificationType, Flow, GetFlowsResponse};
use hubble_flows::time;
use hubble_flows::transport::{self, Listener, ServerTls};
use parking_lot::Mutex;
use prost::Message;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

/// The flows that a node keeps. A reader who is further behind is told how many it has lost, as by a real agent.
const RING: usize = 1024;

type Answer<T> = Result<Response<T>, Status>;
type Stream<T> = BoxStream<'static, Result<T, Status>>;

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// As Go's servers do, it sends the headers of a stream only with the first message.
    pub(crate) has_late_headers: bool,
    pub(crate) status: pb::ServerStatusResponse,
    pub(crate) namespaces: Vec<pb::Namespace>,
    /// The responses that all streams together have taken.
    pub(crate) taken: Arc<AtomicUsize>,
    pub(crate) ring: Mutex<Ring>,
}

pub(crate) struct Ring {
    recorded: VecDeque<GetFlowsResponse>,
    new: broadcast::Sender<GetFlowsResponse>,
}

/// A server, which ends with its connections when this is dropped.
pub(crate) struct Served {
    pub(crate) address: SocketAddr,
    _task: JoinSet<()>,
}

pub(crate) struct Agent {
    changes: watch::Sender<Vec<ChangeNotification>>,
    _task: JoinSet<()>,
}

struct Peers(watch::Receiver<Vec<ChangeNotification>>);

// === impl Node ===

impl Node {
    pub(crate) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    pub(crate) async fn serve(self: &Arc<Self>, tls: Option<Arc<ServerTls>>) -> Result<Served> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, routes) = (listener.local_addr()?, Routes::new(ObserverServer::from_arc(Arc::clone(self))));
        Ok(Served { address, _task: serve(Listener::Tcp(listener, tls), routes) })
    }

    /// Records a flow, given without its time.
    pub(crate) fn record(&self, at: i64, mut flow: Vec<u8>) {
        let time = Some(time::stamp(at));
        flow.extend(Flow { time, ..Flow::default() }.encode_to_vec());
        self.send(GetFlowsResponse { content: Some(Content::Flow(flow.into())), node_name: self.name.clone(), time });
    }

    pub(crate) fn send(&self, response: GetFlowsResponse) {
        let mut ring = self.ring.lock();
        if ring.recorded.len() == RING {
            ring.recorded.pop_front();
        }
        ring.recorded.push_back(response.clone());
        ring.new.send(response).ok();
    }

    fn responses(&self, request: &pb::GetFlowsRequest) -> BoxStream<'static, GetFlowsResponse> {
        let ring = self.ring.lock();
        let is_asked_for = |it: &&GetFlowsResponse| it.time.map(time::nanos) >= request.since.map(time::nanos);
        let recorded: Vec<_> = ring.recorded.iter().filter(is_asked_for).cloned().collect();
        let number = match request.number {
            0 if !request.follow || request.since.is_some() => recorded.len(),
            number => recorded.len().min(number as usize),
        };
        let skipped = if request.first { 0 } else { recorded.len() - number };
        let new = stream::unfold(request.follow.then(|| ring.new.subscribe()), |mut new| async {
            let response = match new.as_mut()?.recv().await {
                Ok(response) => response,
                Err(RecvError::Lagged(num_events_lost)) => {
                    let content = Some(Content::LostEvents(pb::LostEvent { num_events_lost, ..Default::default() }));
                    GetFlowsResponse { content, ..Default::default() }
                }
                Err(RecvError::Closed) => return None,
            };
            Some((response, new))
        });
        stream::iter(recorded).skip(skipped).take(number).chain(new).boxed()
    }
}

#[tonic::async_trait]
impl Observer for Node {
    type GetFlowsStream = Stream<GetFlowsResponse>;
    type GetAgentEventsStream = Stream<pb::GetAgentEventsResponse>;

    async fn get_flows(&self, request: Request<pb::GetFlowsRequest>) -> Answer<Self::GetFlowsStream> {
        let (mut responses, taken) = (self.responses(request.get_ref()).fuse(), Arc::clone(&self.taken));
        let first = if self.has_late_headers { responses.next().await } else { None };
        let responses = stream::iter(first).chain(responses).map(move |response| {
            taken.fetch_add(1, Relaxed);
            Ok(response)
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn get_agent_events(&self, _: Request<pb::GetAgentEventsRequest>) -> Answer<Self::GetAgentEventsStream> {
        Err(Status::unimplemented("no relay asks for them"))
    }

    async fn get_nodes(&self, _: Request<pb::Empty>) -> Answer<pb::GetNodesResponse> {
        Err(Status::unimplemented("no relay asks for them"))
    }

    async fn get_namespaces(&self, _: Request<pb::Empty>) -> Answer<pb::GetNamespacesResponse> {
        Ok(Response::new(pb::GetNamespacesResponse { namespaces: self.namespaces.clone() }))
    }

    async fn server_status(&self, _: Request<pb::Empty>) -> Answer<pb::ServerStatusResponse> {
        Ok(Response::new(self.status.clone()))
    }
}

impl Default for Ring {
    fn default() -> Self {
        Self { recorded: VecDeque::new(), new: broadcast::Sender::new(RING) }
    }
}

// === impl Agent ===

impl Agent {
    pub(crate) fn start(socket: &Path) -> Result<Self> {
        let (changes, receiver) = watch::channel(Vec::new());
        let routes = Routes::new(PeerServer::new(Peers(receiver))).add_service(ObserverServer::new(Node::default()));
        Ok(Self { changes, _task: serve(Listener::Unix(UnixListener::bind(socket)?), routes) })
    }

    pub(crate) fn tell(&self, kind: ChangeNotificationType, name: &str, address: Option<SocketAddr>) {
        let tls = name.split_once('/').map(|(cluster, node)| hubble_flows::server_name(cluster, node));
        let change = ChangeNotification {
            name: name.to_owned(),
            address: address.map(|address| address.to_string()).unwrap_or_default(),
            r#type: kind.into(),
            tls: tls.map(|server_name| pb::PeerTls { server_name }),
        };
        self.changes.send_modify(|changes| changes.push(change));
    }
}

#[tonic::async_trait]
impl Peer for Peers {
    type NotifyStream = Stream<ChangeNotification>;

    async fn notify(&self, _: Request<pb::NotifyRequest>) -> Answer<Self::NotifyStream> {
        let changes = stream::unfold((self.0.clone(), 0), |(mut changes, told)| async move {
            let change = changes.wait_for(|changes| changes.len() > told).await.ok()?[told].clone();
            Some((Ok(change), (changes, told + 1)))
        });
        Ok(Response::new(changes.boxed()))
    }
}

fn serve(listener: Listener, routes: Routes) -> JoinSet<()> {
    let (routes, mut task) = (routes.prepare().into_axum_router(), JoinSet::new());
    task.spawn(transport::serve(listener, move |_| routes.clone()));
    task
}

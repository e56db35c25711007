//! The Observer service of one node.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use hubble_flows::pb::{self, observer_server};
use hubble_flows::time;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status};

use super::Inputs;
use super::flows::Query;
use super::window::Window;

/// Streams at one time. Each may hold a snapshot of the ring, and a thread while it reads the history.
const MAX_STREAMS: usize = 64;

type Answer<T> = Result<Response<T>, Status>;
pub(super) type Stream<T> = BoxStream<'static, Result<T, Status>>;

#[derive(Clone)]
pub(crate) struct Observer {
    inputs: Arc<Inputs>,
    streams: Arc<Semaphore>,
}

impl Observer {
    pub(crate) fn new(inputs: Arc<Inputs>) -> Self {
        Self { inputs, streams: Arc::new(Semaphore::new(MAX_STREAMS)) }
    }

    fn admit(&self) -> Result<OwnedSemaphorePermit, Status> {
        let busy = |_| Status::resource_exhausted(format!("this node already serves {MAX_STREAMS} streams of flows"));
        Arc::clone(&self.streams).try_acquire_owned().map_err(busy)
    }

    fn status(&self) -> pb::ServerStatusResponse {
        let (records, now) = (self.inputs.recorded.latest.borrow().records.clone(), runtime::now());
        let (stores, summary) = (self.stores(), self.inputs.recorded.summary.lock());
        pb::ServerStatusResponse {
            num_flows: records.end() - records.first(),
            max_flows: records.capacity(),
            seen_flows: records.end(),
            uptime_ns: summary.uptime(now).as_nanos() as u64,
            version: hubble_flows::VERSION.to_owned(),
            flows_rate: summary.rate(now),
            stores,
            ..pb::ServerStatusResponse::default()
        }
    }

    fn stores(&self) -> Vec<pb::Store> {
        let Inputs { config, tables, .. } = &*self.inputs;
        let problem = (config.store_problem)().unwrap_or_default();
        let mut stores = vec![pb::Store { cluster: config.own.cluster.to_string(), problem }];
        for remote in tables.remote_clusters.snapshot().iter() {
            let problem = if remote.is_ready() { String::new() } else { remote.status.to_string() };
            stores.push(pb::Store { cluster: remote.name.to_string(), problem });
        }
        stores
    }
}

/// The stream, which holds the permit until it is dropped.
fn holding<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    stream: impl futures_util::Stream<Item = T> + Send + 'static,
) -> Response<Stream<T>> {
    let stream = stream.map(move |item| {
        let _held = &permit;
        Ok(item)
    });
    Response::new(stream.boxed())
}

#[tonic::async_trait]
impl observer_server::Observer for Observer {
    type GetFlowsStream = Stream<pb::GetFlowsResponse>;
    type GetAgentEventsStream = Stream<pb::GetAgentEventsResponse>;

    async fn get_flows(&self, request: Request<pb::GetFlowsRequest>) -> Answer<Self::GetFlowsStream> {
        Ok(holding(self.admit()?, Query::new(Arc::clone(&self.inputs), request.get_ref())?.run()))
    }

    async fn get_agent_events(
        &self,
        request: Request<pb::GetAgentEventsRequest>,
    ) -> Answer<Self::GetAgentEventsStream> {
        let pb::GetAgentEventsRequest { number, first, follow, since, until } = request.into_inner();
        let (window, mut events) =
            (Window::new(number, (first, follow), (since, until))?, self.inputs.agent_events.clone());
        let ring = events.borrow_and_update().clone();
        let earlier = window.choose(ring.from(0).filter(|event| window.times.contains(&event.0)).cloned());
        let later = stream::unfold((events, ring.end()), |(mut events, next)| async move {
            events.changed().await.ok()?;
            let ring = events.borrow_and_update().clone();
            Some((stream::iter(ring.from(next).cloned().collect::<Vec<_>>()), (events, ring.end())))
        });
        let node_name = self.inputs.config.node_name();
        let all = stream::iter(earlier).chain(later.flatten().take_until(window.end())).map(move |event| {
            let (agent_event, time) = (Some(event.1.clone()), Some(time::stamp(event.0)));
            pb::GetAgentEventsResponse { agent_event, node_name: node_name.clone(), time }
        });
        Ok(holding(self.admit()?, all))
    }

    async fn get_nodes(&self, _: Request<pb::Empty>) -> Answer<pb::GetNodesResponse> {
        let pb::ServerStatusResponse { num_flows, max_flows, seen_flows, uptime_ns, version, stores, .. } =
            self.status();
        let (name, state) = (self.inputs.config.node_name(), pb::NodeState::NodeConnected.into());
        let node = pb::Node {
            name,
            version,
            state,
            uptime_ns,
            num_flows,
            max_flows,
            seen_flows,
            stores,
            ..pb::Node::default()
        };
        Ok(Response::new(pb::GetNodesResponse { nodes: vec![node] }))
    }

    async fn get_namespaces(&self, _: Request<pb::Empty>) -> Answer<pb::GetNamespacesResponse> {
        let summary = self.inputs.recorded.summary.lock();
        let namespaces = summary.namespaces(runtime::now()).cloned();
        let namespaces = namespaces.map(|(cluster, namespace)| pb::Namespace { cluster, namespace }).collect();
        Ok(Response::new(pb::GetNamespacesResponse { namespaces }))
    }

    async fn server_status(&self, _: Request<pb::Empty>) -> Answer<pb::ServerStatusResponse> {
        Ok(Response::new(self.status()))
    }
}

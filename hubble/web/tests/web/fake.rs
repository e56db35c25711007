//! A relay whose nodes and flows a test sets, and the page's server before it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use futures_util::stream::{self, BoxStream, StreamExt};
use hubble_flows::json::{self, Unknown};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{self, Described, Flow, GetFlowsResponse, observer_server};
use hubble_flows::transport::{self, Listener};
use hubble_flows::{Filters, time};
use hubble_web::Hosts;
use prost::Message;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

/// Serves the page, and `PUT /scene`, until it is dropped.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct Scene {
    /// The answer to every request, if any.
    failure: Option<String>,
    nodes: Vec<pb::Node>,
    /// Sent once.
    recorded: Vec<Flow>,
    /// Sent in turn without end, at the rate.
    live: Vec<Flow>,
    per_second: u64,
}

struct Relay(watch::Sender<Arc<Scene>>);

impl Server {
    pub(crate) async fn start(base: &str, hosts: Hosts, scene: &Value) -> Self {
        let scenes = watch::Sender::new(Scene::read(scene));
        let page = hubble_web::routes(Arc::new(Relay(scenes.clone())), &base.parse().unwrap(), hosts);
        let set = async move |axum::Json(scene)| drop(scenes.send_replace(Scene::read(&scene)));
        let routes: Router = page.route("/scene", axum::routing::put(set).layer(DefaultBodyLimit::disable()));
        let (listener, mut task) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), JoinSet::new());
        let address = listener.local_addr().unwrap();
        task.spawn(transport::serve(Listener::Tcp(listener, None), move |_| routes.clone()));
        Self { address, _task: task }
    }
}

impl Scene {
    fn read(scene: &Value) -> Arc<Self> {
        fn list<M: Described>(items: &Value) -> Vec<M> {
            items.as_array().into_iter().flatten().map(|item| json::read(item, Unknown::Refuse).unwrap()).collect()
        }
        Arc::new(Self {
            failure: scene["failure"].as_str().map(str::to_owned),
            nodes: list(&scene["nodes"]),
            recorded: list(&scene["recorded"]),
            live: list(&scene["live"]),
            per_second: scene["per_second"].as_u64().unwrap_or(50),
        })
    }
}

impl Relay {
    fn scene(&self) -> Result<Arc<Scene>, Status> {
        let scene = Arc::clone(&self.0.borrow());
        scene.failure.clone().map_or(Ok(scene), |why| Err(Status::unavailable(why)))
    }
}

/// A message followed by another is read as both merged, so a flow is encoded only once.
fn response(flow: &Flow, encoded: &[u8]) -> Result<GetFlowsResponse, Status> {
    let time = flow.time.or_else(|| Some(time::stamp(time::now())));
    let bytes = [encoded, &Flow { time, ..Flow::default() }.encode_to_vec()].concat();
    Ok(GetFlowsResponse { content: Some(Content::Flow(bytes.into())), node_name: flow.node_name.clone(), time })
}

#[tonic::async_trait]
impl observer_server::Observer for Relay {
    type GetFlowsStream = BoxStream<'static, Result<GetFlowsResponse, Status>>;
    type GetAgentEventsStream = stream::Empty<Result<pb::GetAgentEventsResponse, Status>>;

    async fn get_flows(&self, request: Request<pb::GetFlowsRequest>) -> Answer<Self::GetFlowsStream> {
        let (request, scene, scenes) = (request.into_inner(), self.scene()?, self.0.subscribe());
        let filters = Filters::new(&request.whitelist, &request.blacklist).unwrap();
        let recorded = scene.recorded.iter().chain(scene.live.iter().filter(|_| !request.follow));
        let recorded = recorded.filter(|flow| filters.pass(flow)).map(|flow| {
            let why = if request.why { flow.why.clone() } else { Vec::new() };
            response(flow, &Flow { why, ..flow.clone() }.encode_to_vec())
        });
        let recorded = stream::iter(recorded.collect::<Vec<_>>());
        let (mut ticks, mut encoded) = (tokio::time::interval(Duration::from_millis(20)), Vec::new());
        let (mut shown, mut next) = (Arc::new(Scene::default()), 0);
        let live = stream::poll_fn(move |context| ticks.poll_tick(context).map(Some)).flat_map(move |_| {
            let scene = Arc::clone(&scenes.borrow());
            if !Arc::ptr_eq(&shown, &scene) {
                (shown, encoded) = (Arc::clone(&scene), vec![None; scene.live.len()]);
            }
            let mut responses = Vec::from_iter(scene.failure.clone().map(|why| Err(Status::unavailable(why))));
            for _ in 0..if encoded.is_empty() { 0 } else { scene.per_second / 50 } {
                next = (next + 1) % encoded.len();
                let flow = &scene.live[next];
                let bytes = encoded[next].get_or_insert_with(|| filters.pass(flow).then(|| flow.encode_to_vec()));
                responses.extend(bytes.as_ref().map(|bytes| response(flow, bytes)));
            }
            stream::iter(responses)
        });
        Ok(Response::new(if request.follow { recorded.chain(live).boxed() } else { recorded.boxed() }))
    }

    async fn get_agent_events(&self, _: Request<pb::GetAgentEventsRequest>) -> Answer<Self::GetAgentEventsStream> {
        Err(Status::unimplemented("the page does not ask for this"))
    }

    async fn get_nodes(&self, _: Request<pb::Empty>) -> Answer<pb::GetNodesResponse> {
        Ok(Response::new(pb::GetNodesResponse { nodes: self.scene()?.nodes.clone() }))
    }

    async fn get_namespaces(&self, _: Request<pb::Empty>) -> Answer<pb::GetNamespacesResponse> {
        let scene = self.scene()?;
        let ends = scene.recorded.iter().chain(&scene.live).flat_map(|flow| [flow.sender(), flow.receiver()]);
        let namespaces = ends.filter(|end| !end.namespace.is_empty());
        let namespaces =
            namespaces.map(|end| pb::Namespace { cluster: end.cluster_name.clone(), namespace: end.namespace.clone() });
        Ok(Response::new(pb::GetNamespacesResponse { namespaces: namespaces.collect() }))
    }

    async fn server_status(&self, _: Request<pb::Empty>) -> Answer<pb::ServerStatusResponse> {
        Err(Status::unimplemented("the page does not ask for this"))
    }
}

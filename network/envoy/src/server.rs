//! The gRPC services that Envoy calls on the agent's socket.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, stream};
use model::HttpEvent;
use tokio::net::UnixListener;
use tokio::sync::{broadcast, mpsc};
use tonic::{Request, Response, Status, Streaming};

use crate::access_log;
use crate::pb::aggregated_discovery_service_server::{AggregatedDiscoveryService, AggregatedDiscoveryServiceServer};
use crate::pb::log::access_log_service_server::{AccessLogService, AccessLogServiceServer};
use crate::pb::{DeltaRequest, DeltaResponse, log};

/// Responses that wait for Envoy to read them.
const WAITING: usize = 64;
/// An Envoy that connects again names all its resources in one request.
const MAX_REQUEST: usize = 256 << 20;

/// The streams of xDS that Envoy opens, for [`crate::run`].
pub struct Streams(pub(crate) mpsc::Receiver<XdsStream>);

pub(crate) struct XdsStream {
    pub(crate) requests: Streaming<DeltaRequest>,
    pub(crate) responses: mpsc::Sender<DeltaResponse>,
}

struct Discovery(mpsc::Sender<XdsStream>);

struct AccessLog(broadcast::Sender<Arc<HttpEvent>>);

/// The future serves until it is dropped.
pub fn serve(listener: UnixListener, events: broadcast::Sender<Arc<HttpEvent>>) -> (impl Future<Output = ()>, Streams) {
    let (opened, streams) = mpsc::channel(1);
    let serving = async move {
        let connections =
            stream::poll_fn(|context| listener.poll_accept(context).map(|it| Some(it.map(|(socket, _)| socket))));
        let router = tonic::transport::Server::builder()
            .add_service(
                AggregatedDiscoveryServiceServer::new(Discovery(opened)).max_decoding_message_size(MAX_REQUEST),
            )
            .add_service(AccessLogServiceServer::new(AccessLog(events)));
        if let Err(error) = router.serve_with_incoming(connections).await {
            tracing::error!(%error, "cannot serve Envoy any more");
        }
    };
    (serving, Streams(streams))
}

#[tonic::async_trait]
impl AggregatedDiscoveryService for Discovery {
    type DeltaAggregatedResourcesStream = Pin<Box<dyn Stream<Item = Result<DeltaResponse, Status>> + Send>>;

    async fn delta_aggregated_resources(
        &self,
        requests: Request<Streaming<DeltaRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        let (responses, mut waiting) = mpsc::channel(WAITING);
        let opened = self.0.send(XdsStream { requests: requests.into_inner(), responses }).await;
        opened.map_err(|_| Status::unavailable("the agent is stopping"))?;
        Ok(Response::new(Box::pin(stream::poll_fn(move |context| waiting.poll_recv(context).map(|next| next.map(Ok))))))
    }
}

#[tonic::async_trait]
impl AccessLogService for AccessLog {
    async fn stream_access_logs(
        &self,
        batches: Request<Streaming<log::Batch>>,
    ) -> Result<Response<log::Empty>, Status> {
        let (mut batches, mut name) = (batches.into_inner(), String::new());
        while let Some(batch) = batches.message().await? {
            if let Some(identifier) = batch.identifier {
                name = identifier.log_name;
            }
            for event in
                batch.http.into_iter().flat_map(|http| http.entries).filter_map(|it| access_log::event(&name, it))
            {
                // Nobody may be listening.
                self.0.send(Arc::new(event)).ok();
            }
        }
        Ok(Response::new(log::Empty {}))
    }
}

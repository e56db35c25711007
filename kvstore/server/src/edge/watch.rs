//! Watch streams: forwards the client's requests to the hub, and sends what the hub puts into the stream's outbox.

use std::task::{Context, Poll};

use bytes::Bytes;
use http::HeaderValue;
use tokio_stream::StreamExt;
use tonic::{Request, Response, Status, Streaming};

use super::{ClientContext, Outbox, grpc::NEEDS_LEADER, grpc_encoding::decode, watch_messages::Messages};
use crate::{
    core::{Request as Ask, StreamRequest},
    pb::etcdserverpb::{self as pb, watch_request::RequestUnion},
};

pub(super) struct WatchService(pub(super) ClientContext, pub(super) Option<HeaderValue>);

impl tower_service::Service<Request<Streaming<Bytes>>> for WatchService {
    type Response = Response<Messages>;
    type Error = Status;
    type Future = std::future::Ready<Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let needs_leader = request.metadata().contains_key(NEEDS_LEADER);
        std::future::ready(Ok(Response::new(begin(&self.0, self.1.clone(), needs_leader, request.into_inner()))))
    }
}

/// Starts a watch stream. As in etcd, a client that closes its side of the stream still receives events; its watches
/// end when it disconnects.
pub(super) fn begin(
    client: &ClientContext,
    token: Option<HeaderValue>,
    needs_leader: bool,
    mut requests: Streaming<Bytes>,
) -> Messages {
    let client = client.clone();
    let (handle, shared) = (client.handle.clone(), client.shared.clone());
    let outbox = Outbox::new(needs_leader);
    let stream = handle.open_stream(outbox.clone());
    let messages = Messages::new(outbox.clone(), stream, handle.clone());
    shared.tasks.spawn_finite("watch requests", async move {
        while let Some(raw) = requests.next().await {
            let Ok(asked) = raw.and_then(|raw| decode::<pb::WatchRequest>(&raw)) else { return outbox.close() };
            match asked.request_union {
                Some(RequestUnion::CreateRequest(create)) => {
                    // The token may expire before the next watch is created.
                    let caller = client.caller(token.as_ref());
                    if let Err(failure) = handle.ask(caller.clone(), Ask::BeforeWatch(Box::new(create.clone()))).await {
                        return outbox.fail(failure);
                    }
                    handle.stream(stream, StreamRequest::Create(create, caller));
                }
                Some(RequestUnion::CancelRequest(cancel)) => {
                    handle.stream(stream, StreamRequest::Cancel(cancel.watch_id));
                }
                Some(RequestUnion::ProgressRequest(_)) => handle.stream(stream, StreamRequest::Progress),
                None => {}
            }
        }
    });
    messages
}

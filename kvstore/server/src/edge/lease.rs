//! The Lease service: chooses the IDs of new leases, and serves streams of keep-alives.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::HeaderValue;
use prost::Message as _;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{ClientContext, client_context::ask_and_audit, grpc_encoding::decode};
use crate::{
    core::{LeaseCall, Request as Ask},
    pb::etcdserverpb as pb,
};

/// A lease keep-alive stream, for tonic.
pub(super) struct KeepAliveService(pub(super) ClientContext, pub(super) Option<HeaderValue>);

/// Chooses the ID of a new lease, before anything is proposed.
pub(super) fn grant(request: &pb::LeaseGrantRequest) -> Ask {
    let id = if request.id == 0 { rand::random::<i64>() & i64::MAX } else { request.id };
    let raw = pb::LeaseGrantRequest { ttl: request.ttl, id }.encode_to_vec().into();
    Ask::LeaseGrant { id, ttl_secs: request.ttl, raw }
}

// === impl KeepAliveService ===

impl tower_service::Service<Request<Streaming<Bytes>>> for KeepAliveService {
    type Response = Response<Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>>;
    type Error = Status;
    type Future = std::future::Ready<Result<Self::Response, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let (client, token) = (self.0.clone(), self.1.clone());
        let answers = request.into_inner().then(move |raw| {
            // The token may expire before the next message.
            let (client, caller) = (client.clone(), client.caller(token.as_ref()));
            async move {
                let asked: pb::LeaseKeepAliveRequest = decode(&raw?)?;
                let ask = Ask::Lease(LeaseCall::KeepAlive(asked.id));
                ask_and_audit(&client, caller, || "LeaseKeepAlive".to_owned(), ask).await
            }
        });
        std::future::ready(Ok(Response::new(Box::pin(answers))))
    }
}

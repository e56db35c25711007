//! `KV/RangeStream` of etcd 3.7: a range in pieces, all at one revision. The next piece is read when the client has taken
//! the last, so a slow client holds one piece of memory.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{ClientContext, client_context::ask_and_audit, grpc_encoding::decode};
use crate::{
    core::{Caller, Request as Ask},
    pb::etcdserverpb::{self as pb, range_request::SortOrder},
};

pub(super) struct RangeStreamService(pub(super) ClientContext, pub(super) Caller);

type Pieces = ReceiverStream<Result<Bytes, Status>>;

impl tower_service::Service<Request<Bytes>> for RangeStreamService {
    type Response = Response<Pieces>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Status>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (client, caller) = (self.0.clone(), self.1.clone());
        Box::pin(async move {
            let range = check(decode(request.get_ref())?)?;
            let (sender, pieces) = mpsc::channel(1);
            client.shared.tasks.clone().spawn_finite("range stream", async move {
                if let Err(status) = send(&client, &caller, range, &sender).await {
                    // The client may have gone.
                    drop(sender.send(Err(status)).await);
                }
            });
            Ok(Response::new(ReceiverStream::new(pieces)))
        })
    }
}

/// Refuses what etcd refuses, with its words.
fn check(range: pb::RangeRequest) -> Result<pb::RangeRequest, Status> {
    if range.sort_order() == SortOrder::Descend || range.sort_target != 0 {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    if [range.min_mod_revision, range.max_mod_revision, range.min_create_revision, range.max_create_revision] != [0; 4]
    {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok(range)
}

async fn send(
    client: &ClientContext,
    caller: &Caller,
    mut range: pb::RangeRequest,
    pieces: &mpsc::Sender<Result<Bytes, Status>>,
) -> Result<(), Status> {
    // With a limit the answer has the count of all keys.
    range.limit = if range.limit > 0 { range.limit } else { i64::MAX };
    let mut first = None;
    while let Ok(room) = pieces.reserve().await {
        let answer = ask_and_audit(client, caller.clone(), || "RangeStream".to_owned(), Ask::RangePiece(range.clone()));
        let pb::RangeResponse { header, kvs, more, count } = decode(&answer.await?)?;
        let (header, count) = *first.get_or_insert((header, count));
        range.limit -= kvs.len() as i64;
        let next = kvs.last().filter(|_| more && range.limit > 0).map(|last| [&last.key[..], &[0]].concat());
        let piece = match next {
            Some(_) => pb::RangeResponse { kvs, ..pb::RangeResponse::default() },
            None => pb::RangeResponse { header, kvs, more, count },
        };
        room.send(Ok(pb::RangeStreamResponse { range_response: Some(piece) }.encode_to_vec().into()));
        let Some(next) = next else { break };
        if range.revision <= 0 {
            range.revision = header.unwrap_or_default().revision;
        }
        // This member has that revision, so it need not ask the others again.
        (range.key, range.serializable) = (next.into(), true);
    }
    Ok(())
}

//! The Maintenance service: hashes, downgrades and snapshots.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use prost::Message as _;
use tokio_stream::{Stream, StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Response, Status};

use super::{ClientContext, client_context::ask_and_audit, grpc_encoding::status};
use crate::{
    core::{Caller, Failure, Request as Ask, auth::Privilege},
    pb::etcdserverpb as pb,
};

/// The version that etcd returns when a downgrade is cancelled.
const MINOR_VERSION: &str = "3.6";
/// Parts of a snapshot that may wait for the client.
const PARTS: usize = 64;

pub(super) struct SnapshotService(pub(super) ClientContext, pub(super) Caller);

async fn header(
    client: &ClientContext,
    caller: Caller,
    what: &str,
    privilege: Privilege,
) -> Result<Option<pb::ResponseHeader>, Status> {
    let answer = ask_and_audit(client, caller, || what.to_owned(), Ask::Header(privilege)).await?;
    header_of(&answer)
}

fn header_of(answer: &Bytes) -> Result<Option<pb::ResponseHeader>, Status> {
    let answer = pb::MemberListResponse::decode(answer.clone()).map_err(|error| Status::internal(error.to_string()))?;
    Ok(answer.header)
}

/// Does nothing: freed memory is reused in place. The response has no header, like etcd's.
pub(super) fn defragment() -> Bytes {
    tracing::info!("defragment was asked for: slots of deleted versions are reused in place, nothing is moved");
    pb::DefragmentResponse::default().encode_to_vec().into()
}

/// Refuses every downgrade target, with etcd's error, because there is no older version to go back to. Cancelling is
/// accepted, as in etcd.
pub(super) async fn downgrade(
    client: &ClientContext,
    caller: Caller,
    asked: pb::DowngradeRequest,
) -> Result<Bytes, Status> {
    let answer = ask_and_audit(client, caller, || "Downgrade".to_owned(), Ask::Header(Privilege::Root)).await?;
    if asked.action() == pb::downgrade_request::DowngradeAction::Cancel {
        let (header, version) = (header_of(&answer)?, MINOR_VERSION.to_owned());
        return Ok(pb::DowngradeResponse { header, version }.encode_to_vec().into());
    }
    let parts: Vec<&str> = asked.version.split('.').collect();
    let numbers = parts.iter().all(|part| part.parse::<u32>().is_ok());
    let known = (2..=3).contains(&parts.len()) && numbers;
    Err(status(if known { Failure::DowngradeTarget } else { Failure::DowngradeVersion }))
}

/// Hash of everything at the current revision.
pub(super) async fn hash(client: &ClientContext, caller: Caller) -> Result<Bytes, Status> {
    let answer = ask_and_audit(client, caller, || "Hash".to_owned(), Ask::HashKv { revision: 0 }).await?;
    let hash = pb::HashKvResponse::decode(answer).map_err(|error| Status::internal(error.to_string()))?;
    Ok(pb::HashResponse { header: hash.header, hash: hash.hash }.encode_to_vec().into())
}

impl tower_service::Service<Request<Bytes>> for SnapshotService {
    type Response = Response<Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Status>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<Bytes>) -> Self::Future {
        let (client, caller) = (self.0.clone(), self.1.clone());
        Box::pin(async move {
            // Needs root, because a snapshot contains users and their password hashes.
            let header = header(&client, caller, "Snapshot", Privilege::Root).await?;
            let (sender, parts) = tokio::sync::mpsc::channel(PARTS);
            client.handle.snapshot(sender);
            let version = crate::version::ETCD_VERSION.to_owned();
            let parts = ReceiverStream::new(parts).map(move |part: Result<(Bytes, u64), Failure>| {
                let (blob, remaining_bytes) = part.map_err(status)?;
                let part = pb::SnapshotResponse { header, remaining_bytes, blob, version: version.clone() };
                Ok(Bytes::from(part.encode_to_vec()))
            });
            Ok(Response::new(Box::pin(parts) as Pin<Box<dyn Stream<Item = _> + Send>>))
        })
    }
}

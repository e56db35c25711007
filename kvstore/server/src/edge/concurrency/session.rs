//! Sends requests to our own store on behalf of a caller.

use bytes::Bytes;
use prost::Message;
use tokio_stream::StreamExt;
use tonic::Status;

use super::plain;
use crate::{
    core::{Caller, Request as Ask, StreamRequest},
    edge::{ClientContext, Outbox, client_context::ask_and_audit, lease, watch_messages::Messages},
    pb::{etcdserverpb as pb, mvccpb},
};

/// TTL of a lease that is granted for a request without one, as in etcd.
const TTL_SECS: i64 = 60;

#[derive(Clone)]
pub(super) struct Session {
    client: ClientContext,
    caller: Caller,
}

/// A watch on a key or a prefix.
pub(super) struct Changes(Messages);

// === impl Session ===

impl Session {
    pub(super) fn new(client: ClientContext, caller: Caller) -> Self {
        Self { client, caller }
    }

    /// The lease that the request names, or a new one.
    pub(super) async fn lease(&self, named: i64) -> Result<i64, Status> {
        if named != 0 {
            return Ok(named);
        }
        let ask = lease::grant(&pb::LeaseGrantRequest { ttl: TTL_SECS, id: 0 });
        let granted: pb::LeaseGrantResponse = self.ask("LeaseGrant", ask).await?;
        Ok(granted.id)
    }

    pub(super) async fn range(&self, range: &pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        self.ask("Range", Ask::Range(range.clone())).await
    }

    pub(super) async fn txn(&self, txn: &pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        self.ask("Txn", Ask::Txn(txn.clone(), txn.encode_to_vec().into())).await
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<pb::DeleteRangeResponse, Status> {
        let delete = pb::DeleteRangeRequest { key, ..Default::default() };
        let raw = delete.encode_to_vec().into();
        self.ask("DeleteRange", Ask::DeleteRange(delete, raw)).await
    }

    /// Watches keys from a revision on.
    pub(super) fn watch(&self, key: Bytes, range_end: Bytes, start_revision: i64) -> Changes {
        let (handle, outbox) = (&self.client.handle, Outbox::default());
        let stream = handle.open_stream(outbox.clone());
        let messages = Messages::new(outbox, stream, handle.clone());
        let create = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        handle.stream(stream, StreamRequest::Create(create, self.caller.clone()));
        Changes(messages)
    }

    /// Runs a task that continues after the call has ended.
    pub(super) fn afterwards(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.client.shared.tasks.spawn_finite(name, task);
    }

    /// `what` names the method in audit records.
    async fn ask<A: Message + Default>(&self, what: &'static str, ask: Ask) -> Result<A, Status> {
        let answer = ask_and_audit(&self.client, self.caller.clone(), || what.to_owned(), ask).await;
        let answer = answer.map_err(|status| plain(status.message()))?;
        A::decode(answer).map_err(|error| Status::internal(error.to_string()))
    }
}

// === impl Changes ===

impl Changes {
    /// The next events, with the header of their response.
    pub(super) async fn next(&mut self) -> Result<(Option<pb::ResponseHeader>, Vec<mvccpb::Event>), Status> {
        loop {
            let Some(raw) = self.0.next().await else { return Err(plain("lost watcher waiting for delete")) };
            let response = pb::WatchResponse::decode(raw?).map_err(|error| Status::internal(error.to_string()))?;
            if response.canceled {
                let reason = match response.compact_revision {
                    0 => response.cancel_reason.as_str(),
                    _ => "etcdserver: mvcc: required revision has been compacted",
                };
                return Err(plain(reason));
            }
            if !response.events.is_empty() {
                return Ok((response.header, response.events));
            }
        }
    }
}

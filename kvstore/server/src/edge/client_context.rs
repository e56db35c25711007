//! What a request handler knows about its client, and how it sends requests to the store.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use tonic::Status;

use super::{Peer, grpc_encoding::status};
use crate::{
    core::{Caller, Request as Ask},
    driver::Handle,
    shared_state::SharedState,
};

/// The store and the client's identity, as each request handler needs them.
#[derive(Clone)]
pub(crate) struct ClientContext {
    pub(crate) handle: Handle,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) peer: Peer,
}

// === impl ClientContext ===

impl ClientContext {
    pub(crate) fn new(handle: Handle, shared: Arc<SharedState>) -> Self {
        Self { handle, shared, peer: Peer::default() }
    }

    /// The caller of a request with this token.
    pub(super) fn caller(&self, token: Option<&HeaderValue>) -> Caller {
        self.peer.caller(&self.shared.tokens, token)
    }
}

/// Sends a request to the store. Writes an audit record if it is refused for lack of permission.
pub(super) async fn ask_and_audit(
    client: &ClientContext,
    caller: Caller,
    what: impl FnOnce() -> String,
    ask: Ask,
) -> Result<Bytes, Status> {
    let asked_by = caller.clone();
    client.handle.ask(caller, ask).await.map_err(|failure| {
        client.shared.refused(&asked_by, &what(), failure);
        status(failure)
    })
}

//! The interface through which connections use the store.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{
    mailbox::Mailbox,
    shared_core::PartSender,
    shared_core::{Reply, SharedCore},
};
use crate::{
    core::{Answer, Caller, Failure, Request, StreamId, StreamRequest},
    edge::Outbox,
};

#[derive(Clone)]
pub(crate) struct Handle {
    shared_core: Arc<SharedCore>,
    next_stream: Arc<AtomicU64>,
    mailbox: Option<Arc<Mailbox>>,
}

// === impl Handle ===

impl Handle {
    pub(crate) fn new(shared_core: Arc<SharedCore>) -> Self {
        Self { shared_core, next_stream: Arc::default(), mailbox: None }
    }

    /// A handle whose responses are delivered through this mailbox.
    pub(crate) fn with_mailbox(&self, mailbox: Arc<Mailbox>) -> Self {
        Self { mailbox: Some(mailbox), ..self.clone() }
    }

    /// # Errors
    /// When the core refuses the request, or the store has stopped.
    pub(crate) async fn ask(&self, caller: Caller, request: Request) -> Answer {
        match self.shared_core.ask(caller, request, self.mailbox.as_ref()) {
            Reply::Ready(answer) => answer,
            Reply::Pending(answered) => answered.await.map_err(|_| Failure::Stopped)?,
        }
    }

    pub(crate) fn open_stream(&self, outbox: Outbox) -> StreamId {
        let stream = StreamId(self.next_stream.fetch_add(1, Ordering::Relaxed));
        self.shared_core.open(stream, outbox, self.mailbox.clone());
        stream
    }

    pub(crate) fn stream(&self, stream: StreamId, request: StreamRequest) {
        self.shared_core.stream(stream, request);
    }

    pub(crate) fn snapshot(&self, parts: PartSender) {
        self.shared_core.snapshot(parts);
    }

    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.shared_core.lock().core.state().auth.is_enabled()
    }

    pub(crate) fn stop(&self) {
        self.shared_core.stop();
    }
}

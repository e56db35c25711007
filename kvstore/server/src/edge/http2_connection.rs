//! The state of an HTTP/2 connection that its requests share.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::edge::ClientContext;

/// A connection, as its requests share it.
pub(super) struct Http2Connection {
    pub(super) client: ClientContext,
    pub(super) wide: AtomicBool,
}

// === impl Http2Connection ===

impl Http2Connection {
    /// Enlarges the receive windows. Takes effect when the next bytes are read.
    pub(super) fn widen(&self) {
        self.wide.store(true, Ordering::Relaxed);
    }
}

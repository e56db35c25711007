//! The events of a source of objects. The manifest directory is one source; others would send the same events.

use std::sync::Arc;

use crate::{Object, ObjectKey};

/// An event.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ObjectEvent {
    /// An object is new or has changed.
    Upsert(ObjectKey, Arc<Object>),
    /// An object was deleted.
    Delete(ObjectKey),
    /// All existing objects have been sent.
    Synced,
}

/// An object before and after a change.
pub(crate) struct Change {
    pub(crate) before: Option<Arc<Object>>,
    pub(crate) now: Option<Arc<Object>>,
}

//! Reads the messages of one watch stream from its outbox, for the client's connection.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tonic::Status;

use super::{
    Outbox,
    grpc_encoding::{PREFIX, status},
};
use crate::{
    core::{StreamId, StreamRequest},
    driver::Handle,
};

/// Queued messages are sent together up to this size.
const TOGETHER_BYTES: usize = 16 << 10;

/// The end of the queue that the client's connection reads from.
pub(super) struct Messages {
    outbox: Outbox,
    stream: StreamId,
    handle: Handle,
}

// === impl Messages ===

impl Messages {
    pub(super) fn new(outbox: Outbox, stream: StreamId, handle: Handle) -> Self {
        Self { outbox, stream, handle }
    }

    /// Queued messages, joined up to a size; `None` if there will be no more.
    pub(super) fn poll_some(&self, context: &mut Context<'_>, bound: usize) -> Poll<Option<Bytes>> {
        let taken = ready!(self.outbox.poll_take(context, bound));
        Poll::Ready(taken.map(|(messages, has_room)| {
            if has_room {
                self.handle.stream(self.stream, StreamRequest::Ready);
            }
            messages
        }))
    }

    /// The error with which the stream has ended; returned once.
    pub(super) fn take_error(&self) -> Option<Status> {
        self.outbox.take_failure().map(status)
    }

    pub(super) fn poll_together(&self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.poll_some(context, TOGETHER_BYTES)
    }
}

/// Single messages without prefix, for tonic's codec, which adds it again.
impl tokio_stream::Stream for Messages {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_some(context, 0)
            .map(|one| one.map(|framed| Ok(framed.slice(PREFIX..))).or_else(|| self.take_error().map(Err)))
    }
}

impl Drop for Messages {
    fn drop(&mut self) {
        self.handle.stream(self.stream, StreamRequest::Close);
    }
}

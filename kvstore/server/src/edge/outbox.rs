//! Queue of messages for one watch stream. It is bounded: when it is full, the hub stops sending, and continues once
//! half of it was read.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;

use super::grpc_encoding::framed;
use crate::core::{Failure, varint};

/// A queue of this size is full. The message that reaches the limit may exceed it.
const FULL_BYTES: usize = 4 << 20;
/// The same while a watch catches up. No other stream shares those messages, and after an outage thousands catch up at once.
const FULL_BYTES_IN_CATCH_UP: usize = 256 << 10;

/// Tag of the field `watch_id` (2) of a watch response, a varint.
const WATCH_ID: u8 = 2 << 3;

#[derive(Debug, Default)]
struct Queue {
    /// Messages with gRPC's prefix.
    messages: VecDeque<Bytes>,
    bytes: usize,
    /// The limit that it has reached, while it is full.
    full_at: Option<usize>,
    closed: bool,
    /// Why it was closed, if the client should try again.
    failure: Option<Failure>,
    /// The client wants the stream to end when the member has no leader.
    needs_leader: bool,
    /// The reader was not woken yet for new messages.
    unflushed: bool,
    waker: Option<Waker>,
}

/// Effect of pushing a message.
pub(crate) struct Pushed {
    /// Also if it was full before: the news that it had room may reach the hub after it has filled again.
    pub(crate) is_full: bool,
    /// The message is the first since the last flush.
    pub(crate) first: bool,
}

/// Adds gRPC's prefix and the watch ID to a body that watches share. Watches with the same ID (most streams have a
/// single watch) share the complete message.
#[derive(Debug, Default)]
pub(crate) struct Framer {
    last: Option<(i64, Bytes, Bytes)>,
}

/// The end of the queue that the driver writes to.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<Queue>>);

// === impl Outbox ===

impl Outbox {
    pub(super) fn new(needs_leader: bool) -> Self {
        Self(Arc::new(Mutex::new(Queue { needs_leader, ..Queue::default() })))
    }

    pub(crate) fn needs_leader(&self) -> bool {
        self.0.lock().needs_leader
    }

    /// Closes it with an error, after the messages that are queued.
    pub(crate) fn fail(&self, failure: Failure) {
        self.0.lock().failure = Some(failure);
        self.close();
    }

    pub(super) fn take_failure(&self) -> Option<Failure> {
        self.0.lock().failure.take()
    }

    pub(crate) fn push(&self, message: Bytes, is_catch_up: bool) -> Pushed {
        let mut queue = self.0.lock();
        queue.bytes += message.len();
        queue.messages.push_back(message);
        let limit = if is_catch_up { FULL_BYTES_IN_CATCH_UP } else { FULL_BYTES };
        if queue.bytes >= limit {
            queue.full_at.get_or_insert(limit);
        }
        Pushed { is_full: queue.full_at.is_some(), first: !std::mem::replace(&mut queue.unflushed, true) }
    }

    /// Wakes the reader.
    pub(crate) fn flush(&self) {
        let waker = {
            let mut queue = self.0.lock();
            queue.unflushed = false;
            queue.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub(crate) fn close(&self) {
        self.0.lock().closed = true;
        self.flush();
    }

    /// Takes queued messages, joined up to a size; `None` if there will be no more. The flag tells that the queue was full
    /// and has room again.
    pub(super) fn poll_take(&self, context: &mut Context<'_>, bound: usize) -> Poll<Option<(Bytes, bool)>> {
        let mut queue = self.0.lock();
        let Some(first) = queue.messages.pop_front() else {
            if queue.closed {
                return Poll::Ready(None);
            }
            queue.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        let mut len = first.len();
        let joins = |queue: &Queue, len: usize| queue.messages.front().is_some_and(|next| len + next.len() <= bound);
        let some = if joins(&queue, len) {
            let mut joined = BytesMut::from(first);
            while joins(&queue, joined.len())
                && let Some(next) = queue.messages.pop_front()
            {
                joined.put(next);
            }
            len = joined.len();
            joined.freeze()
        } else {
            first
        };
        queue.bytes -= len;
        let left = queue.bytes;
        let relieved = queue.full_at.take_if(|limit| left < *limit / 2).is_some();
        Poll::Ready(Some((some, relieved)))
    }
}

// === impl Framer ===

impl Framer {
    pub(crate) fn frame(&mut self, watch: i64, body: &Bytes) -> Bytes {
        if let Some((last, shared, framed)) = &self.last
            && (*last, shared.as_ptr(), shared.len()) == (watch, body.as_ptr(), body.len())
        {
            return framed.clone();
        }
        let mut head = BytesMut::with_capacity(11);
        if watch != 0 {
            head.put_u8(WATCH_ID);
            varint(&mut head, watch as u64);
        }
        let framed = framed([&head, body]);
        self.last = Some((watch, body.clone(), framed.clone()));
        framed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_to_a_full_queue_says_so_until_it_has_room() {
        let outbox = Outbox::default();
        let push = |bytes| outbox.push(vec![0; bytes].into(), true).is_full;
        assert_eq!([push(FULL_BYTES_IN_CATCH_UP - 1), push(1), push(1)], [false, true, true]);
        assert!(matches!(outbox.poll_take(&mut Context::from_waker(Waker::noop()), 0), Poll::Ready(Some((_, true)))));
        assert!(!push(1));
    }
}

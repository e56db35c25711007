//! The core behind a lock, shared by the clients' threads and the driver.
//!
//! A request that needs only the applied state (a read, a keep-alive) is answered on the thread that received it,
//! without waking another. The driver releases the lock while the disk writes, so only writes wait for the disk.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Instant,
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::{
    clock::LeaseClock,
    mailbox::{Deliveries, Mailbox},
};
use crate::{
    core::{Answer, CallId, Caller, Core, Failure, Request, StreamId, StreamRequest},
    edge::{Framer, Outbox},
};

/// Sends parts of a snapshot, each with the number of bytes that remain after it.
pub(crate) type PartSender = tokio::sync::mpsc::Sender<Result<(Bytes, u64), Failure>>;

pub(crate) struct SharedCore {
    locked: Mutex<LockedCore>,
    wakeup: Condvar,
}

/// The state that the lock protects.
pub(crate) struct LockedCore {
    pub(crate) core: Core,
    clock: LeaseClock,
    /// Requests without a response yet, by call ID from `first_call` on.
    pending: VecDeque<Option<PendingRequest>>,
    first_call: u64,
    streams: HashMap<StreamId, (Outbox, Option<Arc<Mailbox>>)>,
    /// New requests for a snapshot.
    pub(super) snapshots: Vec<PartSender>,
    pub(super) stopping: bool,
    /// There is work that the driver has not seen yet.
    has_work: bool,
    /// The driver waits for work.
    driver_sleeps: bool,
}

struct PendingRequest {
    answer: oneshot::Sender<Answer>,
    mailbox: Option<Arc<Mailbox>>,
}

/// The response to a request, now or later.
pub(super) enum Reply {
    Ready(Answer),
    Pending(oneshot::Receiver<Answer>),
}

// === impl SharedCore ===

impl SharedCore {
    pub(crate) fn new(core: Core) -> Arc<Self> {
        let locked = LockedCore {
            core,
            clock: LeaseClock::new(Instant::now()),
            pending: VecDeque::new(),
            first_call: 0,
            streams: HashMap::new(),
            snapshots: Vec::new(),
            stopping: false,
            has_work: false,
            driver_sleeps: false,
        };
        Arc::new(Self { locked: Mutex::new(locked), wakeup: Condvar::new() })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LockedCore> {
        self.locked.lock()
    }

    pub(super) fn ask(&self, caller: Caller, request: Request, mailbox: Option<&Arc<Mailbox>>) -> Reply {
        let mut locked = self.lock();
        let answered = locked.ask(caller, request, mailbox);
        if matches!(answered, Reply::Pending(_)) {
            self.wake_driver(locked);
        }
        answered
    }

    pub(super) fn stream(&self, stream: StreamId, request: StreamRequest) {
        let mut locked = self.lock();
        if matches!(request, StreamRequest::Close) {
            locked.streams.remove(&stream);
        }
        let now = locked.now();
        locked.core.handle_stream(now, stream, request);
        self.wake_driver(locked);
    }

    pub(super) fn open(&self, stream: StreamId, outbox: Outbox, mailbox: Option<Arc<Mailbox>>) {
        let mut locked = self.lock();
        if locked.stopping {
            return outbox.close();
        }
        locked.streams.insert(stream, (outbox, mailbox));
        let now = locked.now();
        locked.core.handle_stream(now, stream, StreamRequest::Open);
    }

    pub(super) fn snapshot(&self, parts: PartSender) {
        let mut locked = self.lock();
        // When the store is stopping, the sender is dropped, which ends the client's stream.
        if !locked.stopping {
            locked.snapshots.push(parts);
        }
        self.wake_driver(locked);
    }

    pub(super) fn stop(&self) {
        let mut locked = self.lock();
        locked.stopping = true;
        self.wake_driver(locked);
    }

    /// Waits until there is work, or until the deadline.
    pub(super) fn wait(&self, locked: &mut MutexGuard<'_, LockedCore>, until: Instant) {
        if !locked.has_work && !locked.stopping {
            locked.driver_sleeps = true;
            // A spurious wakeup only costs one empty iteration.
            self.wakeup.wait_until(locked, until);
            locked.driver_sleeps = false;
        }
        locked.has_work = false;
    }

    /// Releases the lock and wakes the driver, which needs the lock first.
    fn wake_driver(&self, mut locked: MutexGuard<'_, LockedCore>) {
        locked.has_work = true;
        let sleeps = std::mem::take(&mut locked.driver_sleeps);
        drop(locked);
        if sleeps {
            self.wakeup.notify_one();
        }
    }
}

// === impl LockedCore ===

impl LockedCore {
    /// The time by which leases expire.
    pub(crate) fn now(&mut self) -> Instant {
        self.clock.now(Instant::now())
    }

    fn ask(&mut self, caller: Caller, request: Request, mailbox: Option<&Arc<Mailbox>>) -> Reply {
        if self.stopping {
            return Reply::Ready(Err(Failure::Stopped));
        }
        let now = self.now();
        // The ID is reused if the request is answered at once.
        let call = CallId(self.first_call + self.pending.len() as u64);
        self.core.handle_request(now, call, caller, request);
        if let Some(answer) = self.core.take_answer(call) {
            return Reply::Ready(answer);
        }
        let (answer, answered) = oneshot::channel();
        self.pending.push_back(Some(PendingRequest { answer, mailbox: mailbox.cloned() }));
        Reply::Pending(answered)
    }

    /// Number of requests without a response.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.pending.len()
    }

    /// Collects responses and watch messages for the clients. Also returns the number of watch messages.
    pub(crate) fn deliver(&mut self) -> (Deliveries, usize) {
        let mut deliveries = Deliveries::default();
        for (call, answer) in self.core.take_answers() {
            let slot = call.0.checked_sub(self.first_call).and_then(|at| self.pending.get_mut(at as usize));
            if let Some(pending) = slot.and_then(Option::take) {
                deliveries.answer(pending.mailbox, pending.answer, answer);
            }
        }
        while self.pending.front().is_some_and(Option::is_none) {
            self.pending.pop_front();
            self.first_call += 1;
        }
        let outgoing = self.core.take_outgoing();
        let (sent, mut full, mut framer) = (outgoing.len(), Vec::new(), Framer::default());
        for message in outgoing {
            let Some((outbox, mailbox)) = self.streams.get(&message.stream) else { continue };
            let pushed = outbox.push(framer.frame(message.watch, &message.body));
            if pushed.first {
                deliveries.flush(mailbox.clone(), outbox.clone());
            }
            if pushed.filled {
                full.push(message.stream);
            }
        }
        let now = self.now();
        for stream in full {
            self.core.handle_stream(now, stream, StreamRequest::Full);
        }
        (deliveries, sent)
    }

    /// Fails all waiting requests and closes all streams.
    pub(super) fn close(&mut self) {
        self.stopping = true;
        for pending in self.pending.drain(..).flatten() {
            // The client may have stopped waiting.
            let _ = pending.answer.send(Err(Failure::Stopped));
        }
        self.snapshots.clear();
        self.streams.drain().for_each(|(_, (outbox, _))| outbox.close());
    }
}

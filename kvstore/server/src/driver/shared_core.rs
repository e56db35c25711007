//! The core behind a lock, shared by the clients' threads, the driver, the timer and the connections of other members.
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
use tokio::sync::{mpsc, oneshot};

use super::{
    clock::LeaseClock,
    inbox::Received,
    mailbox::{Deliveries, Mailbox},
};
use crate::{
    core::{Answer, CallId, Caller, Core, Failure, Request, StreamId, StreamRequest},
    edge::{Framer, Outbox},
    shared_state::SharedState,
    transport::ToPeers,
};

/// Sends parts of a snapshot, each with the number of bytes that remain after it.
pub(crate) type PartSender = mpsc::Sender<Result<(Bytes, u64), Failure>>;

pub(crate) struct SharedCore {
    locked: Mutex<LockedCore>,
    wakeup: Condvar,
    timer_wakeup: Condvar,
    shared: Arc<SharedState>,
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
    /// A snapshot of the leader, and who waits until it is installed.
    pub(super) received: Option<(Received, oneshot::Sender<()>)>,
    /// Who waits until the files are written anew.
    pub(super) rewrite: Option<oneshot::Sender<()>>,
    /// The way to other members, and the [`Counts::member_lists`](crate::core::Counts) that it knows.
    peers: Option<(mpsc::UnboundedSender<ToPeers>, Option<u64>)>,
    pub(super) stopping: bool,
    pub(super) has_panicked: bool,
    /// The driver waits for the disk.
    pub(super) is_writing: bool,
    /// There is work for the timer's thread, because the driver cannot do it now.
    is_urgent: bool,
    /// The [`Core::next_publish`] that the timer's thread was told of.
    next_publish: Option<Instant>,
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
    pub(crate) fn new(core: Core, shared: Arc<SharedState>) -> Arc<Self> {
        let locked = LockedCore {
            core,
            clock: LeaseClock::new(runtime::at_machine_time(Instant::now())),
            pending: VecDeque::new(),
            first_call: 0,
            streams: HashMap::new(),
            snapshots: Vec::new(),
            received: None,
            rewrite: None,
            peers: None,
            stopping: false,
            has_panicked: false,
            is_writing: false,
            is_urgent: false,
            next_publish: None,
            has_work: false,
            driver_sleeps: false,
        };
        Arc::new(Self { locked: Mutex::new(locked), wakeup: Condvar::new(), timer_wakeup: Condvar::new(), shared })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LockedCore> {
        self.locked.lock()
    }

    pub(super) fn ask(&self, caller: Caller, request: Request, mailbox: Option<&Arc<Mailbox>>) -> Reply {
        let mut locked = self.lock();
        let answered = locked.ask(caller, request, mailbox);
        if matches!(answered, Reply::Pending(_)) {
            if locked.is_writing && !locked.is_urgent && locked.core.has_urgent_work() {
                locked.is_urgent = true;
                self.timer_wakeup.notify_one();
            }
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
            return outbox.fail(Failure::Stopped);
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
        self.timer_wakeup.notify_one();
        self.wake_driver(locked);
    }

    /// Does what follows from new inputs on this thread, and leaves the disk and long work to the driver.
    pub(super) fn advance(&self, mut locked: MutexGuard<'_, LockedCore>) {
        let now = locked.now();
        locked.core.advance(now);
        let core = &locked.core;
        if core.consensus().has_write() || core.has_background_work() || core.stopped().is_some() {
            locked.has_work = true;
            if std::mem::take(&mut locked.driver_sleeps) {
                self.wakeup.notify_one();
            }
        }
        self.deliver(locked);
    }

    /// Releases the lock, and sends all that the core has produced.
    pub(super) fn deliver(&self, mut locked: MutexGuard<'_, LockedCore>) {
        // Before responses are sent, so that a client that was refused already sees the alarm.
        self.shared.observe(&locked.core);
        locked.send_to_peers();
        let (deliveries, messages) = locked.deliver();
        let audits = locked.core.take_audits();
        let next_publish = locked.core.next_publish();
        if std::mem::replace(&mut locked.next_publish, next_publish) != next_publish && next_publish.is_some() {
            self.timer_wakeup.notify_one();
        }
        MutexGuard::unlock_fair(locked);
        audits.iter().for_each(|audit| self.shared.audit(audit));
        deliveries.send();
        self.shared.metrics.sent(messages);
    }

    pub(super) fn wait_as_timer(&self, locked: &mut MutexGuard<'_, LockedCore>, next_tick: Instant) {
        // The core's clock may be behind the machine's.
        let left = locked.core.next_publish().map(|at| at.saturating_duration_since(locked.now()));
        let until = left.map_or(next_tick, |left| next_tick.min(Instant::now() + left));
        if !locked.is_urgent && !locked.stopping {
            self.timer_wakeup.wait_until(locked, until);
        }
        locked.is_urgent = false;
    }

    /// Waits until there is work, for at most a tick: the threads of checkpoints and snapshots wake nobody.
    pub(super) fn wait(&self, locked: &mut MutexGuard<'_, LockedCore>) {
        if !locked.has_work && !locked.stopping {
            locked.driver_sleeps = true;
            // A spurious wakeup only costs one empty iteration.
            let tick = locked.core.options().tick;
            self.wakeup.wait_for(locked, tick);
            locked.driver_sleeps = false;
        }
        locked.has_work = false;
    }

    /// Releases the lock and wakes the driver, which needs the lock first.
    pub(super) fn wake_driver(&self, mut locked: MutexGuard<'_, LockedCore>) {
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
    /// The time by which leases expire. Chaos tests can make it run faster.
    pub(crate) fn now(&mut self) -> Instant {
        self.clock.now(runtime::at_machine_time(Instant::now()))
    }

    pub(super) fn connect_peers(&mut self) -> mpsc::UnboundedReceiver<ToPeers> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.peers = Some((sender, None));
        receiver
    }

    /// Called under the lock, so that messages keep their order.
    pub(super) fn send_to_peers(&mut self) {
        let (messages, transfers) = (self.core.take_messages(), self.core.take_transfers());
        let Some((peers, known_list)) = &mut self.peers else { return };
        let list = self.core.counts().member_lists;
        let members = (known_list.replace(list) != Some(list)).then(|| ToPeers::Members(self.core.members()));
        let messages = (!messages.is_empty()).then_some(ToPeers::Messages(messages));
        for next in
            members.into_iter().chain(messages).chain(transfers.into_iter().map(Box::new).map(ToPeers::Snapshot))
        {
            // Fails only while the server stops.
            drop(peers.send(next));
        }
    }

    pub(super) fn report_full_disk(&mut self) {
        let now = self.now();
        self.core.report_full_disk(now);
        self.has_work = true;
    }

    pub(super) fn end_streams_that_need_a_leader(&mut self) {
        self.streams
            .values()
            .filter(|(outbox, _)| outbox.needs_leader())
            .for_each(|(outbox, _)| outbox.fail(Failure::NoLeader));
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
            let pushed = outbox.push(framer.frame(message.watch, &message.body), message.is_catch_up);
            if pushed.first {
                deliveries.flush(mailbox.clone(), outbox.clone());
            }
            if pushed.is_full {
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
        self.received = None;
        self.rewrite = None;
        self.streams.drain().for_each(|(_, (outbox, _))| outbox.fail(Failure::Stopped));
    }
}

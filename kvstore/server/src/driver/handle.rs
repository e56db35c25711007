//! The interface through which connections use the store.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tokio::sync::{mpsc, oneshot};

use super::{
    StopOnDrop,
    inbox::Received,
    mailbox::Mailbox,
    shared_core::PartSender,
    shared_core::{Reply, SharedCore},
};
use crate::{
    core::{
        Answer, Caller, Failure, Request, SecondStore, StreamId, StreamRequest, members::Member, message::Envelope,
        raft_log::LogEnd,
    },
    edge::Outbox,
    transport::ToPeers,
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

    pub(crate) fn report_lost_files(&self) {
        let mut locked = self.shared_core.lock();
        let now = locked.now();
        locked.core.report_lost_files(now);
        self.shared_core.wake_driver(locked);
    }

    pub(crate) fn has_lost_files(&self) -> bool {
        self.shared_core.lock().core.has_lost_files()
    }

    /// Has the log begin a new segment, and the state written to a checkpoint. Returns when that has ended, well or not.
    pub(crate) fn rewrite_files(&self) {
        let (waiting, ended) = oneshot::channel();
        let mut locked = self.shared_core.lock();
        locked.rewrite = (!locked.stopping).then_some(waiting);
        self.shared_core.wake_driver(locked);
        // Nothing is sent.
        ended.blocking_recv().ok();
    }

    /// False while the only voter has not applied all of its log. With other voters nobody can tell when that will be.
    pub(crate) fn has_started(&self) -> bool {
        let core = &self.shared_core.lock().core;
        let state = core.state();
        state.members.conf_state(state.member).voters != [state.member]
            || core.consensus().read_now().is_some_and(|index| index <= state.applied)
    }

    /// Starts to hand the leadership to another member. Returns false if there is nothing to hand over, or nobody.
    pub(crate) fn hand_over(&self) -> bool {
        let mut locked = self.shared_core.lock();
        let has_begun = locked.core.hand_over();
        self.shared_core.advance(locked);
        has_begun
    }

    pub(crate) fn follows_a_leader(&self) -> bool {
        let core = &self.shared_core.lock().core;
        ![0, core.state().member].contains(&core.leader())
    }
}

/// For the connections between members.
impl Handle {
    pub(crate) fn connect_peers(&self) -> mpsc::UnboundedReceiver<ToPeers> {
        self.shared_core.lock().connect_peers()
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        self.shared_core.lock().core.members()
    }

    pub(crate) fn has_removed(&self, member: u64) -> bool {
        self.shared_core.lock().core.has_removed(member)
    }

    pub(crate) fn receive(&self, messages: Vec<Envelope>) {
        // After a panic the state may be half changed, and a task's panic would end only that task.
        let stop = StopOnDrop(&self.shared_core);
        let mut locked = self.shared_core.lock();
        if !locked.stopping {
            let now = locked.now();
            messages.into_iter().for_each(|message| locked.core.handle_message(now, message));
            self.shared_core.advance(locked);
        }
        std::mem::forget(stop);
    }

    pub(crate) fn unreachable(&self, member: u64, has_ended: bool) {
        self.shared_core.lock().core.handle_unreachable(member, has_ended);
    }

    pub(crate) fn leader(&self) -> u64 {
        self.shared_core.lock().core.leader()
    }

    pub(crate) fn log_end(&self) -> LogEnd {
        let locked = self.shared_core.lock();
        let consensus = locked.core.consensus();
        let index = consensus.last_index();
        LogEnd { term: consensus.term_at(index).unwrap_or_default(), index }
    }

    /// The bytes that count towards the quota.
    pub(crate) fn size(&self) -> u64 {
        self.shared_core.lock().core.state().size()
    }

    pub(crate) fn revision(&self) -> i64 {
        self.shared_core.lock().core.state().store.revision()
    }

    /// The clusters whose place this one has taken.
    pub(crate) fn former_clusters(&self) -> Vec<u64> {
        self.shared_core.lock().core.state().former_clusters.clone()
    }

    pub(crate) fn replaced(&self, at: u64, cluster: u64) {
        let mut locked = self.shared_core.lock();
        locked.core.handle_replacement(at, cluster);
        self.shared_core.wake_driver(locked);
    }

    pub(crate) fn called_as_member(&self, member: u64, cluster: u64) {
        let mut locked = self.shared_core.lock();
        locked.core.handle_call_as_member(member, cluster);
        self.shared_core.wake_driver(locked);
    }

    pub(crate) fn note_backup(&self, failure: Option<String>) {
        self.shared_core.lock().core.note_backup(failure);
    }

    pub(crate) fn has_list(&self) -> bool {
        self.shared_core.lock().core.state().members.has_list()
    }

    /// What works at a former member's peer URL, or on the member of that name.
    pub(crate) fn found_at(&self, url: &str, second: Option<SecondStore>) {
        let mut locked = self.shared_core.lock();
        locked.core.handle_second_store(url, second);
        self.shared_core.wake_driver(locked);
    }

    pub(crate) fn next_transfer_frame(&self, id: u64) -> io::Result<Option<Vec<u8>>> {
        let mut locked = self.shared_core.lock();
        let frame = locked.core.next_transfer_frame(id);
        parking_lot::MutexGuard::unlock_fair(locked);
        frame.map_err(|_| io::Error::other("the leader has changed"))
    }

    pub(crate) fn end_transfer(&self, id: u64, has_arrived: bool) {
        self.shared_core.lock().core.end_transfer(id, has_arrived);
    }

    /// Returns once the snapshot is installed, or was found to be needless.
    pub(crate) async fn install(&self, received: Received) -> io::Result<()> {
        let (done, installed) = oneshot::channel();
        {
            let mut locked = self.shared_core.lock();
            locked.received = (!locked.stopping).then_some((received, done));
            self.shared_core.wake_driver(locked);
        }
        installed.await.map_err(|_| io::Error::other("the store stops"))
    }
}

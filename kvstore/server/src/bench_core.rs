//! The core without disk, threads or sockets, to benchmark its CPU cost. Every proposed write counts as written at
//! once.

use std::time::Instant;

use bytes::Bytes;
use prost::Message;

use crate::{
    core::{
        Answer, CallId, Caller, Core, Limits, Options, Request, StreamId, StreamRequest, raft_log::RaftLog,
        state::State,
    },
    pb::etcdserverpb as pb,
};

const LIMITS: Limits = Limits {
    max_request_bytes: 3 << 19,
    max_txn_ops: 128,
    quota_bytes: 8 << 30,
    notify_every: std::time::Duration::from_secs(600),
};
const STREAM: StreamId = StreamId(1);

pub struct BenchCore {
    core: Core,
    now: Instant,
    next: u64,
    watch_messages: usize,
}

// === impl BenchCore ===

impl BenchCore {
    /// # Panics
    /// When raft refuses an empty log.
    #[expect(clippy::new_without_default, reason = "what is made here has begun to work")]
    pub fn new() -> Self {
        let state = State::new(1, 1);
        let log = RaftLog::new(state.members.conf_state(1), raft::eraftpb::HardState::default(), (0, 0), Vec::new());
        let mut bench = Self {
            core: Core::new(state, log, LIMITS, Options::default(), 1).expect("an empty log begins"),
            now: Instant::now(),
            next: 0,
            watch_messages: 0,
        };
        bench.core.handle_stream(bench.now, STREAM, StreamRequest::Open);
        bench.settle();
        bench
    }

    /// Sends an encoded put request and returns the response; `None` when it was refused.
    pub fn put(&mut self, raw: Bytes) -> Option<Bytes> {
        let put = pb::PutRequest::decode(raw.clone()).ok()?;
        self.ask(Request::Put(put, raw)).ok()
    }

    /// Sends an encoded range request; otherwise like [`put`](Self::put).
    pub fn range(&mut self, raw: Bytes) -> Option<Bytes> {
        let range = pb::RangeRequest::decode(raw).ok()?;
        self.ask(Request::Range(range)).ok()
    }

    /// Creates a watch from the next revision on.
    pub fn watch(&mut self, create: pb::WatchCreateRequest) {
        self.core.handle_stream(self.now, STREAM, StreamRequest::Create(create, Caller::default()));
        self.settle();
    }

    /// Number of watch messages so far, including one for each created watch.
    pub fn watch_messages(&self) -> usize {
        self.watch_messages
    }

    fn ask(&mut self, request: Request) -> Answer {
        let call = CallId(self.next);
        self.next += 1;
        self.core.handle_request(self.now, call, Caller::default(), request);
        self.settle();
        self.core.take_answer(call).unwrap_or(Err(crate::core::Failure::Stopped))
    }

    fn settle(&mut self) {
        loop {
            while self.core.next_write(self.now).is_some() {
                self.core.write_done(self.now);
            }
            let more = self.core.run_background_work();
            self.watch_messages += self.core.take_outgoing().len();
            if !more {
                return;
            }
        }
    }
}

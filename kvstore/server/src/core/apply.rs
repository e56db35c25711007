//! One iteration of the core: applies committed entries, answers their requests, and continues long work by a slice.

use std::time::Instant;

use super::{
    Audit, Core, Failure, Job, QueuedJob,
    auth::{Access, Principal},
    consensus::LogWrite,
    entry::{Entry, EntryError, Kind},
    state::{Step, Write},
};

/// Changes that compaction frees per iteration: about half a millisecond.
const SWEEP_A_TURN: usize = 2_000;
/// Long reads that continue in one iteration.
const JOBS_A_TURN: usize = 8;

/// A committed entry that this member cannot apply. The store stops, because its state would differ from the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ApplyError {
    /// Raft committed an index that the log does not have.
    #[error("entry {0} is committed, but missing in the log")]
    Missing(u64),
    /// The header of the entry is invalid.
    #[error("entry {index} of the log cannot be applied: {error}")]
    Entry {
        /// The index in the log.
        index: u64,
        /// What is invalid.
        error: EntryError,
    },
    /// The request in the entry is not valid protobuf.
    #[error("entry {index} of the log cannot be applied: its {kind:?} request: {error}")]
    Request {
        /// The index in the log.
        index: u64,
        /// What kind of request it should be.
        kind: Kind,
        /// What is invalid.
        error: prost::DecodeError,
    },
}

// === impl Core ===

impl Core {
    /// The next write to the log; `None` when there is nothing to write. The caller must report it by
    /// [`write_done`](Self::write_done) before it asks again. Requests may arrive in between.
    pub(crate) fn next_write(&mut self) -> Option<LogWrite> {
        let write = self.consensus.next_write()?;
        if write.asked_read_index {
            self.reads_at_index.append(&mut self.new_reads);
        }
        Some(write)
    }

    /// A log entry to write. Its data is empty if raft created the entry.
    pub(crate) fn entry(&self, index: u64) -> Option<&raft::eraftpb::Entry> {
        self.consensus.log().get(index)
    }

    /// Reports that the write of [`next_write`](Self::next_write) is on disk. Applies what is committed by that.
    pub(crate) fn write_done(&mut self, now: Instant) {
        let committed = self.consensus.write_done();
        for (index, ours) in &committed.entries {
            self.apply(now, *index, *ours);
        }
        if let Some((last, _)) = committed.entries.last() {
            // A single member never sends applied entries to followers.
            self.consensus.forget(*last);
        }
        if committed.read_index.is_some_and(|index| index <= self.state.applied) {
            for (call, caller, read) in std::mem::take(&mut self.reads_at_index) {
                self.answer_read(call, &caller, read);
            }
        }
        if !self.new_reads.is_empty() {
            self.consensus.want_read();
        }
        let header = self.header();
        self.hub.publish(&self.state.store, header);
    }

    /// Continues long reads, lagging watches and compaction by a slice each. Returns true if there is more.
    pub(crate) fn run_background_work(&mut self) -> bool {
        for _ in 0..JOBS_A_TURN.min(self.jobs.len()) {
            let Some(QueuedJob { call, permitted_at, job }) = self.jobs.pop_front() else { break };
            // Permissions changed since the read started: as in etcd, the client must retry.
            let now = self.state.auth.is_enabled().then(|| self.state.auth.revision());
            if now.is_some() && permitted_at != now {
                self.answer(call, Err(Failure::AuthOldRevision));
                continue;
            }
            match job {
                Job::Range(job) => match job.step(&self.state.store) {
                    Ok(Step::Done(answer)) => self.answer(call, Ok(answer)),
                    Ok(Step::Again(job)) => {
                        self.jobs.push_back(QueuedJob { call, permitted_at, job: Job::Range(job) });
                    }
                    Err(failure) => self.answer(call, Err(failure)),
                },
                Job::Hash(mut job) => match job.step(&self.state, self.consensus.term()) {
                    Some(answer) => self.answer(call, answer),
                    None => self.jobs.push_back(QueuedJob { call, permitted_at, job: Job::Hash(job) }),
                },
            }
        }
        if self.hub.is_behind() {
            let header = self.header();
            self.hub.catch_up(&self.state.store, header);
        }
        if !self.state.store.is_swept() {
            self.state.store.sweep(SWEEP_A_TURN);
        }
        if self.state.store.is_swept() {
            for (call, answer) in std::mem::take(&mut self.awaiting_sweep) {
                self.answer(call, Ok(answer));
            }
        }
        let sweeps = !self.state.store.is_swept() && !self.state.store.is_sweep_paused();
        !self.jobs.is_empty() || self.hub.is_behind() || sweeps
    }

    fn apply(&mut self, now: Instant, index: u64, ours: bool) {
        let Some(entry) = self.consensus.log().get(index) else {
            self.stopped = Some(ApplyError::Missing(index));
            return;
        };
        let term = entry.term;
        let (pending, unknown) = match (ours, entry.data.is_empty()) {
            (true, false) => {
                let pending = Entry::peek_id(&entry.data).and_then(|id| self.pending.remove(&id));
                let unknown = pending.is_none().then(|| decode(index, &entry.data));
                (pending, unknown)
            }
            _ => (None, None),
        };
        self.state.applied = index;
        self.state.applied_term = term;
        match (pending, unknown) {
            (Some(pending), _) => {
                if matches!(pending.write, Write::Alarm(_)) {
                    self.space_alarmed = false;
                }
                let answer = self.state.apply(now, term, &pending.principal, &pending.write);
                self.note_auth(&pending.principal, &pending.write, answer.is_ok());
                let Some(call) = pending.call else { return };
                match answer {
                    Ok(answer) if pending.physical && !self.state.store.is_swept() => {
                        self.awaiting_sweep.push((call, answer));
                    }
                    answer => self.answer(call, answer),
                }
            }
            (None, Some(Ok((principal, write)))) => {
                // The entry was proposed by an earlier process, so nobody waits for the response. A refused write
                // changed nothing.
                let _: Result<_, Failure> = self.state.apply(now, term, &principal, &write);
            }
            (None, Some(Err(error))) => self.stopped = Some(error),
            (None, None) => {}
        }
    }

    /// After a change of users or roles: writes an audit record, publishes what came before it, and cancels watches
    /// that are no longer permitted.
    fn note_auth(&mut self, principal: &Principal, write: &Write, done: bool) {
        let Write::Auth(change) = write else { return };
        if !done {
            return;
        }
        self.audits.push(Audit::Changed {
            who: principal.name().to_owned(),
            what: change.kind(),
            target: change.target(),
            revision: self.state.auth.revision(),
        });
        let header = self.header();
        self.hub.publish(&self.state.store, header);
        let auth = &self.state.auth;
        self.hub.recheck_permissions(header, |caller, span| {
            let principal = auth.identify(caller)?.at(auth.revision());
            auth.permit_keys(&principal, Access::Read, span)
        });
    }
}

fn decode(index: u64, data: &[u8]) -> Result<(Principal, Write), ApplyError> {
    let entry = Entry::decode(data).map_err(|error| ApplyError::Entry { index, error })?;
    let write = Write::decode(&entry).map_err(|error| ApplyError::Request { index, kind: entry.kind, error })?;
    Ok((Principal::of(&entry), write))
}

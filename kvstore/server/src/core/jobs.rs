//! Long work, which runs in slices between other requests.

use std::time::Duration;

use super::{
    Answer, CallId, Core, Failure,
    hash::HashJob,
    message::StateHash,
    state::{RangeJob, Step, TxnJob},
};

/// Changes that compaction frees per iteration: about half a millisecond.
const SWEEP_A_TURN: usize = 2_000;
/// Long reads that continue in one iteration.
const JOBS_A_TURN: usize = 8;
/// A large range is refused after it has waited so long for memory. A client that takes nothing is dropped sooner.
const MAX_WAIT: Duration = Duration::from_secs(60);

pub(super) struct QueuedJob {
    pub(super) call: Option<CallId>,
    /// The revision of the permissions when it started.
    permitted_at: Option<u64>,
    /// It is the one large range that may grow.
    has_turn: bool,
    pub(super) job: Job,
}

pub(super) enum Job {
    Range(Box<RangeJob>),
    Txn(Box<TxnJob>),
    Hash(HashJob),
    /// The hash that members compare, of the state at a log index. `seed` covers all but the keys.
    Compare {
        index: u64,
        seed: u32,
        job: HashJob,
    },
}

impl Core {
    /// Continues long reads, lagging watches and compaction by a slice each. Returns true if there is more.
    pub(crate) fn run_background_work(&mut self) -> bool {
        if self.is_large_range_due() {
            self.jobs.extend(self.large_ranges.pop_front().map(|(_, next)| QueuedJob { has_turn: true, ..next }));
        }
        for _ in 0..JOBS_A_TURN.min(self.jobs.len()) {
            let Some(queued) = self.jobs.pop_front() else { break };
            if !queued.has_turn && matches!(&queued.job, Job::Range(job) if job.is_large()) {
                self.large_ranges.push_back((self.ticks, queued));
                continue;
            }
            let QueuedJob { call, permitted_at, has_turn, job } = queued;
            // Permissions changed since the read started: as in etcd, the client must retry. A transaction is done already.
            let is_outdated = self.permissions().is_some_and(|now| permitted_at != Some(now))
                && matches!(job, Job::Range(_) | Job::Hash(_));
            match if is_outdated { Ok(Err(Failure::AuthOldRevision)) } else { self.step(job) } {
                Ok(answer) => {
                    self.answers.extend(call.map(|call| (call, answer.map(|it| self.large_answers.count(it)))))
                }
                Err(job) => self.jobs.push_back(QueuedJob { call, permitted_at, has_turn, job }),
            }
        }
        if self.hub.is_behind() {
            let header = self.header();
            self.hub.catch_up(&self.state.store, header);
        }
        if self.is_sweep_due() {
            self.state.store.sweep(SWEEP_A_TURN);
        }
        if self.state.store.is_swept() {
            self.answers.extend(self.awaiting_sweep.drain(..).map(|(call, answer)| (call, Ok(answer))));
        }
        self.has_background_work()
    }

    pub(crate) fn has_background_work(&self) -> bool {
        !self.jobs.is_empty() || self.hub.is_behind() || self.is_sweep_due() || self.is_large_range_due()
    }

    pub(super) fn time_out_large_ranges(&mut self) {
        let patience = MAX_WAIT.div_duration_f64(self.options.tick) as u64;
        while let Some((_, late)) = self.large_ranges.pop_front_if(|(since, _)| *since + patience <= self.ticks) {
            self.answers.extend(late.call.map(|call| (call, Err(Failure::TooManyRequests))));
        }
    }

    pub(super) fn enqueue_job(&mut self, call: Option<CallId>, job: Job) {
        self.jobs.push_back(QueuedJob { call, permitted_at: self.permissions(), has_turn: false, job });
    }

    /// Answers now, unless the transaction has large ranges.
    pub(super) fn finish_txn(&mut self, call: CallId, job: TxnJob) {
        match job.finish() {
            Ok(answer) => self.answer(call, Ok(answer)),
            Err(job) => self.enqueue_job(Some(call), Job::Txn(job)),
        }
    }

    /// The answer, or the job if there is more to do.
    fn step(&mut self, job: Job) -> Result<Answer, Job> {
        let (state, term) = (&self.state, self.consensus.term());
        match job {
            Job::Range(job) => match job.step(&state.store) {
                Step::Done(answer) => Ok(Ok(answer)),
                Step::Again(job) => Err(Job::Range(job)),
            },
            Job::Txn(mut job) => {
                job.step(&state.store);
                job.finish().map(Ok).map_err(Job::Txn)
            }
            Job::Hash(mut job) => job.step(state, term).ok_or(Job::Hash(job)),
            Job::Compare { index, seed, mut job } => {
                let Some(answer) = job.step(state, term) else { return Err(Job::Compare { index, seed, job }) };
                // A hash that a compaction has overtaken still shows that this member has done its part.
                let (compacted, hash) = if answer.is_ok() { job.result() } else { (i64::MIN, 0) };
                let hash = if answer.is_ok() { crc32c::crc32c_append(seed, &hash.to_le_bytes()) } else { 0 };
                self.hash_check.own = StateHash { index, compacted, hash };
                Ok(answer)
            }
        }
    }

    fn permissions(&self) -> Option<u64> {
        self.state.auth.is_enabled().then(|| self.state.auth.revision())
    }

    fn is_large_range_due(&self) -> bool {
        !self.large_ranges.is_empty()
            && self.large_answers.has_room()
            && !self.jobs.iter().any(|queued| queued.has_turn)
    }

    /// Compaction frees nothing while a checkpoint, a snapshot or a range reads what it would free.
    fn is_sweep_due(&self) -> bool {
        let compacted = self.state.store.compacted();
        let is_overtaken = |queued: &QueuedJob| match &queued.job {
            Job::Range(job) => job.revision() < compacted,
            Job::Txn(job) => job.reads_before(compacted),
            Job::Hash(_) | Job::Compare { .. } => false,
        };
        let is_copied = self.snapshotting || self.checkpointer.is_some() || self.transfers.is_reading();
        let mut jobs = self.jobs.iter().chain(self.large_ranges.iter().map(|(_, queued)| queued));
        !self.state.store.is_swept() && !is_copied && !jobs.any(is_overtaken)
    }
}

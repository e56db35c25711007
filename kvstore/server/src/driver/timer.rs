//! The thread that keeps time. It never waits for the disk, so heartbeats, timeouts and reads go on while a write hangs.

use std::time::{Duration, Instant};

use super::{AutoCompaction, LockedCore, SharedCore};
use crate::shared_state::SharedState;

/// Time between two updates of the metrics.
const COUNT_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Timer {
    compaction: AutoCompaction,
    counted_at: Option<Instant>,
    has_warned: bool,
}

impl Timer {
    pub(super) fn new(compaction: AutoCompaction) -> Self {
        Self { compaction, counted_at: None, has_warned: false }
    }

    /// Runs until the store is stopped.
    pub(super) fn run(mut self, shared_core: &SharedCore, shared: &SharedState) {
        let mut next_tick = Instant::now();
        loop {
            let mut locked = shared_core.lock();
            shared_core.wait_as_timer(&mut locked, next_tick);
            if locked.stopping {
                return;
            }
            if Instant::now() >= next_tick {
                // Ticks that a pause has swallowed are not made up for: they would all count as silence of the leader.
                next_tick = Instant::now() + locked.core.options().tick;
                self.tick(&mut locked, shared);
            }
            shared_core.advance(locked);
        }
    }

    fn tick(&mut self, locked: &mut LockedCore, shared: &SharedState) {
        let now = locked.now();
        let core = &mut locked.core;
        core.handle_tick(now);
        if let Some(revision) = self.compaction.due(Instant::now(), core.state().store.revision())
            && core.compact_automatically(now, revision)
        {
            tracing::info!(revision, "compacting automatically");
        }
        if !self.compaction.is_off() {
            core.end_quota_alarm(now);
        } else if !self.has_warned && core.state().size() > core.quota_bytes() / 2 {
            self.has_warned = true;
            tracing::warn!(
                size = core.state().size(),
                quota = core.quota_bytes(),
                "half of --quota-backend-bytes is used and nothing compacts history: set --auto-compaction-retention, or compact"
            );
        }
        if core.consensus().is_slow() {
            core.run_background_work();
        }
        if self.counted_at.is_none_or(|at| at.elapsed() >= COUNT_EVERY) {
            self.counted_at = Some(Instant::now());
            shared.metrics.observe(core, now);
        }
        if core.is_cut_off(now) {
            locked.end_streams_that_need_a_leader();
        }
    }
}

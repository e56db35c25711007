//! Reads packet events from the ring buffer, only while somebody listens.

mod decode;
mod listeners;

use crate::{Error, dump, kernel::Pinned, pins, sys};
use aya::maps::{Map, MapData, RingBuf};
use ebpf_abi::{ConfigCell, EVENT_LOST, Event, Plain, maps};
use model::DatapathEvent;
use nix::time::ClockId;
use std::{
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

pub use decode::decode;
pub use ebpf_abi::MonitorLevel;
pub use listeners::{Batch, Events, Listener};

/// How often the ring is read while there are events. A wake-up for each would cost as much CPU time as thirty packets.
const POLL: Duration = Duration::from_millis(3);
/// The pause doubles up to this while there are none. The ring then still takes a sudden 450,000 events a second.
pub const SLOWEST_POLL: Duration = Duration::from_millis(48);
/// How often the reader checks for listeners.
const IDLE: Duration = Duration::from_secs(1);
/// Events that are read in one go; then listeners may run.
const BATCH: usize = 256;
/// The kernel loses events only when the ring is full. So its counter is read only after this many events without a pause, which
/// is a sixth of the ring, and again at the pause.
const CROWDED: usize = 16 * BATCH;

/// The file of a program's source, by the number in a drop.
#[must_use]
pub fn source_file(number: u8) -> &'static str {
    ebpf_abi::SourceFile::name(number)
}

/// The consumer of the ring; one a node.
pub struct EventReader {
    events: Events,
    ring: RingBuf<MapData>,
    config: OwnedFd,
    counters: Pinned,
    path: PathBuf,
}

impl EventReader {
    /// Opens the pinned ring. Nothing is reported yet.
    ///
    /// # Errors
    /// [`Error::Ring`], or [`Error::CheckPin`] for the configuration map.
    pub fn open(bpf_root: &Path, events: Events) -> Result<Self, Error> {
        let path = pins::map(bpf_root, &maps::EVENTS);
        let failed = |source| Error::Ring { path: path.clone(), source: Box::new(source) };
        let ring = RingBuf::try_from(Map::RingBuf(MapData::from_pin(&path).map_err(failed)?)).map_err(failed)?;
        let config = pins::map(bpf_root, &maps::CONFIG);
        let config = sys::object_get(&config).map_err(|source| Error::CheckPin { path: config, source })?;
        Ok(Self { events, ring, config, counters: Pinned::new(bpf_root), path })
    }

    /// Reads for as long as it is polled.
    pub async fn run(mut self) {
        loop {
            self.switch(None);
            while !self.events.is_listened_to() {
                let _ = tokio::time::timeout(IDLE, self.events.changed()).await;
            }
            // Events that are in the ring already were meant for earlier listeners.
            while self.ring.next().is_some() {}
            self.serve().await;
        }
    }

    /// Returns when the last listener has left.
    async fn serve(&mut self) {
        let (mut level, mut pause, mut without_pause) = (None, POLL, 0);
        let mut lost_before = self.count_lost();
        while self.events.is_listened_to() {
            let wanted = self.events.level();
            if level.replace(wanted) != Some(wanted) {
                self.switch(Some(wanted));
            }
            let (events, count) = self.read();
            without_pause += count;
            let mut lost = 0;
            if without_pause >= CROWDED && (count < BATCH || without_pause.is_multiple_of(CROWDED)) {
                let total = self.count_lost().or(lost_before);
                lost = total.zip(lost_before).map_or(0, |(total, before)| total.saturating_sub(before));
                lost_before = total;
            }
            self.events.send(events, lost);
            if count == BATCH {
                tokio::task::yield_now().await;
                continue;
            }
            pause = if without_pause == 0 { SLOWEST_POLL.min(2 * pause) } else { POLL };
            without_pause = 0;
            tokio::time::sleep(pause).await;
        }
    }

    /// Reads what is there, at most a batch. Returns the events, and the number of records.
    fn read(&mut self) -> (Vec<DatapathEvent>, usize) {
        let boot = SystemTime::now() - ClockId::CLOCK_MONOTONIC.now().map_or(Duration::ZERO, Duration::from);
        let (mut events, mut count) = (Vec::new(), 0);
        while count < BATCH
            && let Some(record) = self.ring.next()
        {
            count += 1;
            events
                .extend(record.get(..size_of::<Event>()).and_then(Event::from_bytes).and_then(|it| decode(&it, boot)));
        }
        (events, count)
    }

    /// How many events have ever found the ring full.
    fn count_lost(&mut self) -> Option<u64> {
        let counters = dump::metrics(&mut self.counters).ok()?;
        Some(counters.iter().filter(|row| row.code == EVENT_LOST).map(|row| row.packets).sum())
    }

    /// Tells the programs what to report.
    fn switch(&self, level: Option<u64>) {
        let value = level.map_or(0, |level| level + 1);
        if let Err(error) = sys::update_elem(&self.config, (ConfigCell::Monitor as u32).as_bytes(), value.as_bytes()) {
            tracing::warn!(%error, ring = %self.path.display(), "cannot switch packet events on or off");
        }
    }
}

impl Drop for EventReader {
    fn drop(&mut self) {
        self.switch(None);
    }
}

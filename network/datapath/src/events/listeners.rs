//! Hands events to any number of listeners, and tells each exactly how many it has missed.

use ebpf_abi::MonitorLevel;
use model::DatapathEvent;
use parking_lot::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use tokio::sync::{Notify, broadcast};

/// Batches that a slow listener may lag behind before it loses the oldest: 1.5 s, or 131,072 events of a flood.
const BACKLOG: usize = 512;

/// The events of this node. Clones share them.
#[derive(Clone)]
pub struct Events(Arc<Inner>);

/// One reader of [`Events`].
pub struct Listener {
    receiver: broadcast::Receiver<(Arc<[DatapathEvent]>, Totals)>,
    totals: Totals,
}

/// The next events, and what went missing since the last ones.
pub struct Batch {
    pub events: Arc<[DatapathEvent]>,
    /// Events that found the kernel's ring full.
    pub lost_in_kernel: u64,
    /// Events that this listener was too slow for.
    pub lost_in_queue: u64,
}

struct Inner {
    sender: broadcast::Sender<(Arc<[DatapathEvent]>, Totals)>,
    /// Locked while a batch is sent or a listener is added, so that the listener starts with the totals before its first batch.
    totals: Mutex<Totals>,
    wake: Notify,
    level: AtomicU64,
}

#[derive(Clone, Copy, Default)]
struct Totals {
    sent: u64,
    lost_in_kernel: u64,
}

// === impl Events ===

impl Default for Events {
    fn default() -> Self {
        let (sender, level) = (broadcast::Sender::new(BACKLOG), AtomicU64::new(MonitorLevel::Medium as u64));
        Self(Arc::new(Inner { sender, totals: Mutex::default(), wake: Notify::new(), level }))
    }
}

impl Events {
    /// Listens from now on. The programs start to report within a scheduling delay.
    pub fn subscribe(&self) -> Listener {
        let totals = self.0.totals.lock();
        let listener = Listener { receiver: self.0.sender.subscribe(), totals: *totals };
        self.0.wake.notify_one();
        listener
    }

    /// `--monitor-aggregation`; takes effect at once.
    pub fn set_level(&self, level: MonitorLevel) {
        self.0.level.store(level as u64, Ordering::Relaxed);
    }

    /// Events read so far.
    #[must_use]
    pub fn seen(&self) -> u64 {
        self.0.totals.lock().sent
    }

    /// Sends a batch, unless there is nothing to tell.
    pub fn send(&self, events: Vec<DatapathEvent>, lost_in_kernel: u64) {
        if !events.is_empty() || lost_in_kernel > 0 {
            let mut totals = self.0.totals.lock();
            totals.sent += events.len() as u64;
            totals.lost_in_kernel += lost_in_kernel;
            // Sending fails when the last listener has just left, which is no error.
            let _ = self.0.sender.send((events.into(), *totals));
        }
    }

    pub(super) fn is_listened_to(&self) -> bool {
        self.0.sender.receiver_count() > 0
    }

    pub(super) fn level(&self) -> u64 {
        self.0.level.load(Ordering::Relaxed)
    }

    /// Returns when a listener has been added.
    pub(super) async fn changed(&self) {
        self.0.wake.notified().await;
    }
}

// === impl Listener ===

impl Listener {
    /// The next batch; `None` once the [`Events`] are gone. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<Batch> {
        loop {
            match self.receiver.recv().await {
                Ok((events, totals)) => {
                    let before = std::mem::replace(&mut self.totals, totals);
                    let lost_in_queue = totals.sent - before.sent - events.len() as u64;
                    let lost_in_kernel = totals.lost_in_kernel - before.lost_in_kernel;
                    return Some(Batch { events, lost_in_kernel, lost_in_queue });
                }
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }
}

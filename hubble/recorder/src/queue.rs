//! Passes records to a consumer on a thread of its own, which may wait for a disk. What does not fit is counted, and the consumer
//! is told.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use hubble_flows::pb::LostEventSource;
use prometheus::IntCounter;
use runtime::Tasks;

use crate::metrics::OwnCounters;
use crate::record::{Loss, Record};

const TICK: Duration = Duration::from_secs(1);

pub(crate) trait Consumer: Send + 'static {
    /// Whether it wants a record. It is asked in the recorder's task, so that other records cannot crowd out those it wants.
    const WANTS: fn(&Record) -> bool = |_| true;

    fn take(&mut self, records: &[Arc<Record>]);

    fn lose(&mut self, _: Loss) {}

    /// Called before the first record, and then every second.
    fn tick(&mut self);
}

pub(crate) struct Queue {
    sender: mpsc::Sender<Vec<Arc<Record>>>,
    shared: Arc<Shared>,
    size: usize,
    wants: fn(&Record) -> bool,
    skipped: IntCounter,
}

#[derive(Default)]
struct Shared {
    queued: AtomicUsize,
    lost_in_kernel: AtomicU64,
    lost_in_queues: AtomicU64,
}

impl Queue {
    /// The consumer gets what is left and is dropped once the queue is.
    pub(crate) fn start<C: Consumer>(
        tasks: &Tasks,
        name: &str,
        size: usize,
        counters: &OwnCounters,
        consumer: C,
    ) -> Self {
        let ((sender, receiver), shared) = (mpsc::channel(), Arc::<Shared>::default());
        let of_thread = Arc::clone(&shared);
        tasks.spawn_draining("hubble-consumer", async move {
            // A panic ends this task too, and so the process.
            let _ = tokio::task::spawn_blocking(move || consume(consumer, &receiver, &of_thread)).await;
        });
        Self { sender, shared, size, wants: C::WANTS, skipped: counters.skipped.with_label_values(&[name]) }
    }

    pub(crate) fn push(&self, records: &[Arc<Record>]) {
        let wanted = || records.iter().filter(|record| (self.wants)(record));
        let room = self.size.saturating_sub(self.shared.queued.load(Relaxed));
        let taken: Vec<_> = wanted().take(room).cloned().collect();
        if taken.len() == room {
            let lost = (wanted().count() - room) as u64;
            self.skipped.inc_by(lost);
            self.shared.lost_in_queues.fetch_add(lost, Relaxed);
        }
        if !taken.is_empty() {
            self.shared.queued.fetch_add(taken.len(), Relaxed);
            // It fails only after a panic of the consumer.
            let _ = self.sender.send(taken);
        }
    }

    /// Passes on that events were lost before they became records.
    pub(crate) fn lose(&self, loss: Loss) {
        let is_of_kernel = loss.source == LostEventSource::PerfEventRingBuffer;
        let counter = if is_of_kernel { &self.shared.lost_in_kernel } else { &self.shared.lost_in_queues };
        counter.fetch_add(loss.count, Relaxed);
    }
}

fn consume(mut consumer: impl Consumer, receiver: &mpsc::Receiver<Vec<Arc<Record>>>, shared: &Shared) {
    let mut next_tick = runtime::now();
    loop {
        if runtime::now() >= next_tick {
            next_tick = runtime::now() + TICK;
            let counters = [
                (LostEventSource::PerfEventRingBuffer, &shared.lost_in_kernel),
                (LostEventSource::ObserverEventsQueue, &shared.lost_in_queues),
            ];
            let losses = counters.into_iter().filter_map(|(source, count)| Loss::now(source, count.swap(0, Relaxed)));
            losses.for_each(|loss| consumer.lose(loss));
            consumer.tick();
        }
        match receiver.recv_timeout(next_tick.saturating_duration_since(runtime::now())) {
            Ok(records) => {
                consumer.take(&records);
                shared.queued.fetch_sub(records.len(), Relaxed);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

//! Follows a prefix in the task of its reader: the driver of [`ListWatch`].

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tracing::debug;

use crate::{
    Backend, Effect, Error, Event, Header, Limits, ListWatch, RangeResult, Violation, WatchBatch, WatchStream,
};

/// Follows a prefix until it is dropped. It works only while [`next`](Self::next) is awaited, except that the next page of a list
/// is requested before the reader handles the one before.
pub struct Following {
    backend: Arc<dyn Backend>,
    core: ListWatch,
    stream: Option<Box<dyn WatchStream>>,
    /// At most one request is out.
    request: Option<Pin<Box<dyn Future<Output = Answer> + Send>>>,
    told: VecDeque<Vec<Event>>,
}

enum Answer {
    Proof(Result<RangeResult, Error>),
    /// With the time that it took.
    Page(Result<RangeResult, Error>, Duration),
    Watch(Result<Box<dyn WatchStream>, Error>),
}

// === impl Following ===

impl Following {
    /// Every key with this prefix.
    pub fn new(backend: Arc<dyn Backend>, prefix: impl Into<Bytes>) -> Self {
        Self::of(backend, ListWatch::new(prefix))
    }

    /// This key alone.
    pub fn key(backend: Arc<dyn Backend>, key: impl Into<Bytes>) -> Self {
        Self::of(backend, ListWatch::key(key))
    }

    fn of(backend: Arc<dyn Backend>, core: ListWatch) -> Self {
        Self { backend, core, stream: None, request: None, told: VecDeque::new() }
    }

    /// For a store that is not trusted. [`next`](Self::next) then returns no event whenever
    /// [`violation`](Self::violation) has changed.
    #[must_use]
    pub fn within(mut self, limits: Limits) -> Self {
        self.core.limit(limits);
        self
    }

    /// The limit that the store has violated of late. The prefix is listed from time to time, and not watched.
    pub fn violation(&self) -> Option<Violation> {
        self.core.violation()
    }

    /// As [`ListWatch::position`].
    pub fn position(&self) -> Option<Header> {
        self.core.position()
    }

    /// The next events, in order. Cancel safe.
    pub async fn next(&mut self) -> Vec<Event> {
        loop {
            self.begin();
            if let Some(events) = self.told.pop_front() {
                if let Some(request) = &mut self.request {
                    // Asked for now, so that the store is at it while the reader is at these.
                    tokio::select! {
                        biased;
                        answer = request => self.answered(answer),
                        () = std::future::ready(()) => {}
                    }
                }
                return events;
            }
            if let Some(request) = &mut self.request {
                let answer = request.await;
                self.answered(answer);
                continue;
            }
            let timeout = self.core.poll_timeout();
            tokio::select! {
                answer = next_batch(&mut self.stream) => {
                    self.core.handle_batch(runtime::now(), logged(answer), rand::random());
                    if !self.core.is_watching() {
                        self.stream = None;
                    }
                }
                () = runtime::sleep_until(timeout) => self.core.handle_timeout(runtime::now()),
            }
        }
    }

    /// Reports the keys that an unknown store lacks as deleted.
    pub fn accept_absence(&mut self) {
        self.core.handle_accept_absence();
    }

    /// The same for those of them that `is_gone` chooses.
    pub fn accept_absence_of(&mut self, is_gone: impl FnMut(&[u8]) -> bool) {
        self.core.handle_accept_absence_of(is_gone);
    }

    /// Lists again, for readers that want to see the same content twice.
    pub fn relist(&mut self) {
        self.core.handle_relist();
    }

    /// Takes what the core wants done, up to the request that it waits for.
    fn begin(&mut self) {
        while self.request.is_none()
            && let Some(effect) = self.core.poll_effect()
        {
            let backend = Arc::clone(&self.backend);
            match effect {
                Effect::Emit(events) => self.told.push_back(events),
                Effect::Prove(range) => {
                    self.stream = None;
                    self.request = Some(Box::pin(async move { Answer::Proof(backend.range(range).await) }));
                }
                Effect::List(range) => {
                    self.stream = None;
                    self.request = Some(Box::pin(async move {
                        let asked = runtime::now();
                        let answer = backend.range(range).await;
                        Answer::Page(answer, runtime::now() - asked)
                    }));
                }
                Effect::Watch { range, from } => {
                    self.request = Some(Box::pin(async move { Answer::Watch(backend.watch(range, from).await) }));
                }
            }
        }
    }

    fn answered(&mut self, answer: Answer) {
        self.request = None;
        let now = runtime::now();
        match answer {
            Answer::Proof(answer) => self.core.handle_proof(now, logged(answer), rand::random()),
            Answer::Page(answer, took) => self.core.handle_page(now, took, logged(answer), rand::random()),
            Answer::Watch(Ok(stream)) => self.stream = Some(stream),
            Answer::Watch(Err(error)) => self.core.handle_batch(now, logged(Err(error)), rand::random()),
        }
    }
}

async fn next_batch(stream: &mut Option<Box<dyn WatchStream>>) -> Result<WatchBatch, Error> {
    match stream {
        Some(stream) => stream.next().await,
        None => std::future::pending().await,
    }
}

fn logged<T>(answer: Result<T, Error>) -> Result<T, Error> {
    if let Err(error) = &answer {
        debug!(error = error.full(), "the watch was interrupted: listing again");
    }
    answer
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Poll, Wake, Waker};

    use super::*;
    use crate::fake::Fake;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A task that wakes itself is queued anew, and a runtime with several threads wakes another one for it: that cost more
    /// than all else that was done for a change.
    #[test]
    fn a_change_wakes_its_reader_once() {
        let fake = Fake::new();
        let put = |value: &'static str| {
            let mut put = fake.put("p/a".into(), value.into(), None);
            let done = put.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(done, Poll::Ready(Ok(_))));
        };
        put("1");
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let told = AtomicUsize::new(0);
        let mut following = Following::new(Arc::new(fake.clone()), "p/");
        let mut reader = std::pin::pin!(async {
            loop {
                told.fetch_add(following.next().await.len(), Ordering::Relaxed);
            }
        });
        let mut read = || {
            assert!(reader.as_mut().poll(&mut context).is_pending());
            told.load(Ordering::Relaxed)
        };
        assert_eq!(read(), 2, "the key, and the end of the list");
        let before = wakes.0.load(Ordering::Relaxed);
        put("2");
        assert_eq!(read(), 3);
        assert_eq!(wakes.0.load(Ordering::Relaxed) - before, 1);
    }
}

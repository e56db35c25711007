//! Range requests: answered at once, or in steps so that other requests are not delayed.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};

use super::range_collector::{RangeCollector, is_sorted_or_selected};
use crate::{
    core::{
        encode::{self, Header},
        failure::Failure,
        span::Span,
        store::{Kv, Page, Store},
    },
    pb::etcdserverpb as pb,
};

/// Keys read per step: about a tenth of a millisecond.
pub(super) const KEYS_A_STEP: usize = 500;
/// A step also ends after this many bytes, and so does a piece of a stream.
const BYTES_A_STEP: usize = 1 << 20;

/// A range request in progress.
#[derive(Debug)]
pub(crate) struct RangeJob {
    request: pb::RangeRequest,
    is_piece: bool,
    span: Span,
    revision: i64,
    count: i64,
    taken: i64,
    next: Bytes,
    answer: BytesMut,
    /// Set if the keys cannot be encoded in the order in which they are read.
    collector: Option<Box<RangeCollector>>,
}

/// Result of a step.
#[derive(Debug)]
pub(crate) enum Step {
    Done(Bytes),
    Again(Box<RangeJob>),
}

// === impl RangeJob ===

impl RangeJob {
    /// Starts to read at the revision that the request names, or at the current one.
    ///
    /// # Errors
    /// When the revision is compacted or in the future.
    pub(crate) fn begin(
        store: &Store,
        request: pb::RangeRequest,
        is_piece: bool,
        header: Header,
    ) -> Result<Step, Failure> {
        let revision = store.reads_at(request.revision, store.revision())?;
        let collects = is_sorted_or_selected(&request) && !request.count_only;
        let collector = collects.then(|| RangeCollector::new(store, request.clone(), store.revision())).transpose()?;
        let span = Span::new(request.key.clone(), request.range_end.clone());
        let count = if request.count_only || (request.limit > 0 && span.one().is_none()) {
            store.count_rest(revision, request.key.clone(), request.range_end.clone())
        } else {
            0
        };
        let mut answer = BytesMut::with_capacity(256);
        header.put(&mut answer);
        let job = Self {
            next: request.key.clone(),
            request,
            is_piece,
            span,
            revision,
            count,
            taken: 0,
            answer,
            collector: collector.map(Box::new),
        };
        if job.request.count_only { Ok(Step::Done(job.finish(false))) } else { Ok(job.step(store)) }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Whether its answer is, or may become, larger than a step.
    pub(crate) fn is_large(&self) -> bool {
        self.answer.len() >= BYTES_A_STEP || self.collector.as_ref().is_some_and(|it| it.bytes() >= BYTES_A_STEP)
    }

    /// Reads the next keys. Compaction must not have freed them since the last step.
    pub(crate) fn step(mut self, store: &Store) -> Step {
        if let Some(mut collector) = self.collector.take() {
            if !collector.step(store) {
                self.collector = Some(collector);
                return Step::Again(Box::new(self));
            }
            prost::Message::encode_raw(&pb::RangeResponse { header: None, ..collector.finish() }, &mut self.answer);
            return Step::Done(self.answer.freeze());
        }
        let rest = match self.span.one() {
            Some(_) => self.span.clone(),
            None => Span::new(self.next.clone(), self.request.range_end.clone()),
        };
        let limit = if self.request.limit > 0 { self.request.limit } else { i64::MAX };
        let (mut here, enough) = (0, self.answer.len() + BYTES_A_STEP);
        let page = store.each(&rest, self.revision, |kv| {
            if self.taken == limit || here == KEYS_A_STEP || self.answer.len() >= enough {
                return ControlFlow::Break(());
            }
            (self.taken, here) = (self.taken + 1, here + 1);
            let value = if self.request.keys_only { &[] } else { kv.value };
            Kv { value, ..kv }.put(&mut self.answer, 2);
            ControlFlow::Continue(())
        });
        match page {
            Page::Next(next) if self.taken < limit && !(self.is_piece && self.is_large()) => {
                self.next = next;
                Step::Again(Box::new(self))
            }
            Page::Next(next) => {
                if self.request.limit > 0 {
                    store.note_rest(self.revision, &next, &self.request.range_end, self.count - self.taken);
                }
                Step::Done(self.finish(true))
            }
            Page::Done => Step::Done(self.finish(false)),
        }
    }

    fn finish(mut self, more: bool) -> Bytes {
        encode::number(&mut self.answer, 3, u64::from(more));
        encode::number(&mut self.answer, 4, self.count.max(self.taken) as u64);
        self.answer.freeze()
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn later_pages_take_their_count_from_the_page_before() {
        let mut store = Store::new();
        let put = |store: &mut Store, key: &str| {
            store.put(key.as_bytes(), b"x", 0, 0);
            store.commit();
        };
        ["a/1", "a/2", "a/3", "a/4", "a/5", "b/1"].iter().for_each(|key| put(&mut store, key));
        let revision = store.revision();
        let header = Header { cluster: 1, member: 1, revision, term: 1 };
        let count = |store: &Store, key: &'static str, end: &'static str| {
            let request =
                pb::RangeRequest { key: key.into(), range_end: end.into(), limit: 2, revision, ..Default::default() };
            let Ok(Step::Done(answer)) = RangeJob::begin(store, request, false, header) else { panic!("one step") };
            pb::RangeResponse::decode(answer).unwrap().count
        };
        assert_eq!(count(&store, "a/", "a0"), 5);
        ["a/21", "a/6"].iter().for_each(|key| put(&mut store, key));
        assert_eq!(
            [("a/2\0", "a0"), ("a/2\0", "c"), ("a/4\0", "a0")].map(|(key, end)| count(&store, key, end)),
            [3, 4, 1]
        );
        store.note_rest(revision, b"a/3", b"a0", 77);
        assert_eq!(count(&store, "a/2\0", "a0"), 77, "it is not counted again");
    }
}

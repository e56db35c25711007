//! Range requests: answered at once, or in steps so that other requests are not delayed.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};

use crate::{
    core::{
        encode::{self, Header},
        failure::Failure,
        span::Span,
        store::{Kv, Order, Page, RevisionFilter, Store},
    },
    pb::etcdserverpb::{
        self as pb,
        range_request::{SortOrder, SortTarget},
    },
};

/// Keys read per step: about a tenth of a millisecond.
const KEYS_A_STEP: usize = 500;

/// A range request in progress.
#[derive(Debug)]
pub(crate) struct RangeJob {
    request: pb::RangeRequest,
    span: Span,
    revision: i64,
    count: i64,
    taken: i64,
    next: Bytes,
    answer: BytesMut,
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
    pub(crate) fn begin(store: &Store, request: pb::RangeRequest, header: Header) -> Result<Step, Failure> {
        let revision = store.reads_at(request.revision, store.revision())?;
        if is_sorted_or_selected(&request) && !request.count_only {
            let mut response = whole(store, &request, store.revision())?;
            response.header = Some(header.message());
            return Ok(Step::Done(prost::Message::encode_to_vec(&response).into()));
        }
        let span = Span::new(request.key.clone(), request.range_end.clone());
        let count = if request.count_only || (request.limit > 0 && span.one().is_none()) {
            store.count(&span, revision)
        } else {
            0
        };
        let mut answer = BytesMut::with_capacity(256);
        header.put(&mut answer);
        let job = Self { next: request.key.clone(), request, span, revision, count, taken: 0, answer };
        if job.request.count_only { Ok(Step::Done(job.finish(false))) } else { job.step(store) }
    }

    /// Reads the next keys.
    ///
    /// # Errors
    /// When the revision has been compacted since the last step.
    pub(crate) fn step(mut self, store: &Store) -> Result<Step, Failure> {
        if self.revision < store.compacted() {
            return Err(Failure::Compacted);
        }
        let rest = match self.span.one() {
            Some(_) => self.span.clone(),
            None => Span::new(self.next.clone(), self.request.range_end.clone()),
        };
        let limit = if self.request.limit > 0 { self.request.limit } else { i64::MAX };
        let mut here = 0;
        let page = store.each(&rest, self.revision, |kv| {
            if self.taken == limit || here == KEYS_A_STEP {
                return ControlFlow::Break(());
            }
            (self.taken, here) = (self.taken + 1, here + 1);
            let value = if self.request.keys_only { &[] } else { kv.value };
            Kv { value, ..kv }.put(&mut self.answer, 2);
            ControlFlow::Continue(())
        });
        match page {
            Page::Next(next) if self.taken < limit => {
                self.next = next;
                Ok(Step::Again(Box::new(self)))
            }
            Page::Next(_) => Ok(Step::Done(self.finish(true))),
            Page::Done => Ok(Step::Done(self.finish(false))),
        }
    }

    fn finish(mut self, more: bool) -> Bytes {
        encode::number(&mut self.answer, 3, u64::from(more));
        encode::number(&mut self.answer, 4, self.count.max(self.taken) as u64);
        self.answer.freeze()
    }
}

fn is_sorted_or_selected(request: &pb::RangeRequest) -> bool {
    order(request).is_some() || !select(request).is_everything()
}

/// Sort target, and whether descending; `None` for key order.
fn order(request: &pb::RangeRequest) -> Option<(Order, bool)> {
    let by = match request.sort_target() {
        SortTarget::Key => Order::Key,
        SortTarget::Version => Order::Version,
        SortTarget::Create => Order::Created,
        SortTarget::Mod => Order::Modified,
        SortTarget::Value => Order::Value,
    };
    match request.sort_order() {
        SortOrder::Descend => Some((by, true)),
        // Without a sort order, a target other than the key means ascending.
        SortOrder::Ascend | SortOrder::None => (by != Order::Key).then_some((by, false)),
    }
}

fn select(request: &pb::RangeRequest) -> RevisionFilter {
    RevisionFilter {
        min_modified: request.min_mod_revision,
        max_modified: request.max_mod_revision,
        min_created: request.min_create_revision,
        max_created: request.max_create_revision,
    }
}

/// Reads the whole range at once. Within a transaction `current` is the revision that the transaction has reached.
pub(super) fn whole(store: &Store, request: &pb::RangeRequest, current: i64) -> Result<pb::RangeResponse, Failure> {
    let revision = store.reads_at(request.revision, current)?;
    let span = Span::new(request.key.clone(), request.range_end.clone());
    let header = Some(pb::ResponseHeader { revision: current, ..Default::default() });
    let limit = if request.limit > 0 { request.limit as usize } else { usize::MAX };
    // If the request has a sort target and no sort order, etcd applies the limit in key order first and sorts the rest.
    let in_order = request.sort_order() == SortOrder::None && select(request).is_everything();
    let (mut kvs, mut count) = (Vec::new(), 0);
    if request.count_only {
        store.each(&span, revision, |_| {
            count += 1;
            ControlFlow::Continue(())
        });
        return Ok(pb::RangeResponse { header, kvs: Vec::new(), more: false, count });
    }
    let select = select(request);
    store.each(&span, revision, |kv| {
        count += 1;
        if (!in_order || kvs.len() <= limit) && select.wants(&kv) {
            kvs.push(kv);
        }
        ControlFlow::Continue(())
    });
    if let Some((order, down)) = order(request) {
        kvs.sort_by(|a, b| if down { order.compare(b, a) } else { order.compare(a, b) });
    }
    let more = kvs.len() > limit;
    kvs.truncate(limit);
    let strip = |kv: &Kv| if request.keys_only { Kv { value: &[], ..*kv }.message() } else { kv.message() };
    Ok(pb::RangeResponse { header, kvs: kvs.iter().map(strip).collect(), more, count })
}

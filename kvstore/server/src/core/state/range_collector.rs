//! Reads a range into messages, a slice at a time: for ranges that are sorted or filtered, and those in transactions.

use std::{cmp::Ordering, ops::ControlFlow};

use bytes::Bytes;

use super::range::KEYS_A_STEP;
use crate::core::name::Name;
use crate::{
    core::{
        failure::Failure,
        span::Span,
        store::{Kv, Order, Page, RevisionFilter, Store},
    },
    pb::{
        etcdserverpb::{
            self as pb,
            range_request::{SortOrder, SortTarget},
        },
        mvccpb::KeyValue,
    },
};

#[derive(Debug)]
pub(super) struct RangeCollector {
    request: pb::RangeRequest,
    revision: i64,
    /// The revision for the header.
    current: i64,
    next: Bytes,
    count: i64,
    /// Those that can still be in the response, and one more.
    kvs: Vec<KeyValue>,
    /// Of all that were ever in `kvs`.
    bytes: usize,
}

// === impl RangeCollector ===

impl RangeCollector {
    /// Within a transaction `current` is the revision that the transaction has reached.
    ///
    /// # Errors
    /// When the revision is compacted or in the future.
    pub(super) fn new(store: &Store, request: pb::RangeRequest, current: i64) -> Result<Self, Failure> {
        let revision = store.reads_at(request.revision, current)?;
        Ok(Self { next: request.key.clone(), request, revision, current, count: 0, kvs: Vec::new(), bytes: 0 })
    }

    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it takes more than one step.
    pub(super) fn is_large(&self, store: &Store) -> bool {
        !self.request.range_end.is_empty() && store.count(&self.rest(), self.current) > KEYS_A_STEP as i64
    }

    /// Reads the next keys. Returns true after the last.
    pub(super) fn step(&mut self, store: &Store) -> bool {
        let (select, order, most) = (select(&self.request), order(&self.request), self.limit().saturating_add(1));
        // If the request has a sort target and no sort order, etcd applies the limit in key order first and sorts the rest.
        let limits_first = order.is_none() || (self.request.sort_order() == SortOrder::None && select.is_everything());
        let room = match (self.request.count_only, limits_first) {
            (true, _) => 0,
            (false, true) => most - self.kvs.len(),
            (false, false) => usize::MAX,
        };
        let (mut slice, mut seen) = (Vec::new(), 0);
        let page = store.each(&self.rest(), self.revision, |kv| {
            if seen == KEYS_A_STEP {
                return ControlFlow::Break(());
            }
            seen += 1;
            if slice.len() < room && select.wants(&kv) {
                slice.push(kv);
            }
            ControlFlow::Continue(())
        });
        self.count += seen as i64;
        if slice.len() > most {
            slice.sort_by(|a, b| compare(order, a, b));
            slice.truncate(most);
        }
        let keeps_value = !self.request.keys_only || order.is_some_and(|(by, _)| by == Order::Value);
        self.bytes += slice.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        self.kvs.extend(slice.into_iter().map(|kv| if keeps_value { kv } else { Kv { value: &[], ..kv } }.message()));
        if self.kvs.len() / 2 > most {
            self.sort();
            self.kvs.truncate(most);
        }
        let Page::Next(next) = page else { return true };
        self.next = next;
        false
    }

    pub(super) fn finish(mut self) -> pb::RangeResponse {
        self.sort();
        let more = self.kvs.len() > self.limit();
        self.kvs.truncate(self.limit());
        if self.request.keys_only {
            self.kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        let header = Some(pb::ResponseHeader { revision: self.current, ..Default::default() });
        pb::RangeResponse { header, kvs: self.kvs, more, count: self.count }
    }

    fn rest(&self) -> Span {
        Span::new(self.next.clone(), self.request.range_end.clone())
    }

    fn limit(&self) -> usize {
        if self.request.limit > 0 { self.request.limit as usize } else { usize::MAX }
    }

    /// Equal ones stay in the order of their keys.
    fn sort(&mut self) {
        if let order @ Some(_) = order(&self.request) {
            self.kvs.sort_by(|a, b| compare(order, &borrowed(a), &borrowed(b)));
        }
    }
}

fn compare(order: Option<(Order, bool)>, a: &Kv, b: &Kv) -> Ordering {
    order.map_or(Ordering::Equal, |(by, down)| if down { by.compare(b, a) } else { by.compare(a, b) })
}

fn borrowed(kv: &KeyValue) -> Kv<'_> {
    let &KeyValue { create_revision: created, mod_revision: modified, version, lease, .. } = kv;
    Kv { key: Name::whole(&kv.key), value: &kv.value, created, modified, version, lease }
}

pub(super) fn is_sorted_or_selected(request: &pb::RangeRequest) -> bool {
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

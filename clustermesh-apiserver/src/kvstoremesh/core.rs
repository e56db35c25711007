//! The mirror of one cluster, without clock, task or store. Input: events of the cluster's
//! prefixes. Output: writes to our store.
//!
//! ```text
//!   events ──Rules──> Fingerprints (is it new?) ──> Queue ──> transactions of 128 keys on one lease ──> canaries
//! ```
//! A canary is written once all keys of its resource's list are written. Keys are deleted for delete events, for
//! addresses whose new value is refused, and by `clear`, `revoke` and `delete_leftovers`.

mod copied;
mod fingerprints;
mod queue;
#[cfg(test)]
mod tests;

use std::hash::RandomState;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvstore::{Cause, Event, KeyValue, Revision};
use runtime::Backoff;
use wire::cluster_config::{self, ClusterConfig};
use wire::key::{Resource, name_after};
use wire::{Source, synced};

use self::copied::{Canary, Copied};
pub(super) use self::fingerprints::Slot;
use self::fingerprints::Slots;
pub(super) use self::queue::{Action, Change, MAX_BYTES, MAX_OPS};
use self::queue::{Queue, Subject};
use super::key_rules::{Refused, Rules};
use super::status::Mirrored;

/// How many changes per second are copied of one cluster on average, once all of it is mirrored. Above that,
/// keys that change often are copied less often. A cluster of 5,000 nodes that rolls out as fast as
/// Kubernetes can stays far below.
const RATE: u32 = 2000;

/// How far a cluster may exceed its rate for a short time: by the changes of one second.
const BURST: Duration = Duration::from_secs(1);

/// Limit of values that wait to be written, in bytes. Above it, the cluster is not read;
/// one page of a list may exceed it.
const MAX_WAITING: usize = 2 << 20;

/// The shortest and the longest delay after a failed transaction.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(3));

pub(super) struct Core {
    rules: Rules,
    copies: Vec<Copied>,
    slots: Slots,
    queue: Queue,
    /// The most operations in a transaction. It is reduced while our store refuses larger ones.
    most: usize,
    /// Whether all keys in the cluster's store are on leases, because an API server copied them. In other
    /// stores, only nodes and addresses are.
    leased: bool,
    /// The time until which the writes so far have used up the rate.
    paid: Instant,
    retry: Option<Instant>,
    /// Why the last key was refused.
    last_refusal: String,
    backoff: Backoff,
}

// === impl Core ===

impl Core {
    /// A mirror that has written nothing yet.
    pub(super) fn new(now: Instant, rules: Rules, hasher: RandomState) -> Self {
        Self {
            copies: Resource::ALL.map(|resource| Copied::new(resource, &rules.cluster, hasher.clone())).into(),
            rules,
            slots: Slots::default(),
            queue: Queue::default(),
            most: MAX_OPS,
            leased: false,
            paid: now,
            retry: None,
            last_refusal: String::new(),
            backoff: Backoff::new(RETRY.0, RETRY.1),
        }
    }

    /// Takes the place of a mirror whose keys our store has lost, and which has the same hasher. Readers have only their own
    /// memory of these keys now. So if the cluster lacks some, too, their canary waits until the loss can be believed.
    pub(super) fn succeed(&mut self, before: &Self) {
        for (copy, before) in self.copies.iter_mut().zip(&before.copies) {
            copy.expected = before.written.hashes().chain(before.expected.iter().copied()).collect();
        }
    }

    /// The cluster is gone, or another one has its name: what its nodes claimed is free.
    pub(super) fn release_claims(&mut self) {
        self.rules.forget(Resource::Nodes, None);
    }

    /// Deletes the keys that another cluster of this name may have left in our store. Call it before everything else.
    pub(super) fn clear(&mut self) {
        let synced = synced::prefix(&self.rules.cluster).into();
        self.queue.push(Change::new(Subject::Config, synced, Action::DeletePrefix));
        Resource::ALL.into_iter().for_each(|resource| self.revoke(resource));
    }

    /// Writes the cluster's configuration for readers. It is changed in one respect: it says
    /// that the data is in this store.
    pub(super) fn configure(&mut self, config: &ClusterConfig) {
        self.leased = config.synced_canaries;
        let config = ClusterConfig { synced_canaries: true, cached: true, ..config.clone() };
        let value = cluster_config::encode(&config).into();
        self.put_own(Subject::Config, cluster_config::key(&self.rules.cluster), value);
    }

    /// Handles events of a resource's list and watch. `source` is their prefix in the cluster's store. Calls `refused`
    /// with each key that is not copied.
    pub(super) fn handle_events(
        &mut self,
        resource: Resource,
        source: &str,
        events: &[Event],
        mut refused: impl FnMut(&str, &Refused),
    ) {
        // Lists are ignored here: they report every absent key at the same revision, whenever it was deleted.
        let listed = events.iter().any(|event| matches!(event, Event::ListDone | Event::Relisted { .. }));
        let went = |index: usize| match events.get(index) {
            Some(Event::Deleted { revision, .. }) if !listed => Some(*revision),
            _ => None,
        };
        for (index, event) in events.iter().enumerate() {
            match event {
                Event::Created(kv) | Event::Modified(kv) => {
                    let Some(name) = name_after(source, &kv.key) else { continue };
                    if let Err(why) = self.put(resource, name, kv) {
                        self.copies[resource as usize].refused += 1;
                        refused(name, &why);
                    }
                }
                Event::Deleted { key, .. } => {
                    let Some(name) = name_after(source, key) else { continue };
                    self.rules.forget(resource, Some(name));
                    self.copies[resource as usize].note(name, false);
                    let near = [index.wrapping_sub(1), index + 1].map(went);
                    self.delete(resource, name, went(index).filter(|revision| near.contains(&Some(*revision))));
                }
                Event::ListDone => self.handle_listed(resource),
                Event::StoreUnknown | Event::Relisted { .. } => {}
            }
        }
    }

    /// The claims of others have changed, so keys that were refused for them may be valid now.
    pub(super) fn judge_again(&mut self) {
        for ((resource, name), kv) in self.rules.claims().clone() {
            // It was counted when it came.
            self.put(resource, &name, &kv).ok();
        }
    }

    /// How many keys [`judge_again`](Self::judge_again) would look at.
    pub(super) fn refused_claims(&self) -> usize {
        self.rules.claims().len()
    }

    fn put(&mut self, resource: Resource, name: &str, kv: &KeyValue) -> Result<(), Refused> {
        let judged = self.rules.check(resource, name, kv);
        let copy = &mut self.copies[resource as usize];
        copy.note(name, judged.is_err());
        if let Err(Refused { why, .. }) = &judged {
            // Some reasons begin with the key.
            let why = why.split_once(&format!("/{name}: ")).map_or(why.as_str(), |(_, why)| why);
            self.last_refusal = runtime::printable(&format!("{}/{name}: {why}", resource.path()));
        }
        match judged.as_ref().map_or_else(|refused| refused.rest.as_ref(), |()| Some(&kv.value)) {
            Some(value) => {
                if let Some(slot) = copy.written.set(name, value, &mut self.slots) {
                    let action = Action::Put { value: value.clone(), slot };
                    self.queue.push(Change::new(Subject::Entry(resource), copy.key(name), action));
                }
            }
            None if Rules::refusal_withdraws(resource) => self.delete(resource, name, None),
            None => {}
        }
        judged
    }

    fn delete(&mut self, resource: Resource, name: &str, together: Option<Revision>) {
        // Keys without a lease that were deleted in one revision were deleted on purpose.
        let together = together.filter(|_| self.leased || matches!(resource, Resource::Nodes | Resource::Ip));
        let copy = &mut self.copies[resource as usize];
        if copy.written.remove(name, &mut self.slots) {
            self.queue.push(Change::new(Subject::Entry(resource), copy.key(name), Action::Delete { together }));
        }
    }

    /// The list of a resource is complete. Also called for resources that the cluster does not export, because
    /// readers wait for their canaries, too.
    pub(super) fn handle_listed(&mut self, resource: Resource) {
        let copy = &mut self.copies[resource as usize];
        if copy.canary == Canary::Unlisted {
            copy.canary = match copy.expected.is_empty() {
                true => Canary::Behind(self.queue.await_all(resource)),
                false => Canary::Doubted(None),
            };
        }
        if resource == Resource::Nodes {
            self.rules.handle_nodes_listed();
        }
    }

    /// Deletes what was copied of a resource. Its canary stays, because readers that have
    /// seen it do not look for it again.
    pub(super) fn revoke(&mut self, resource: Resource) {
        let copy = &mut self.copies[resource as usize];
        copy.written.clear(&mut self.slots);
        copy.expected.clear();
        copy.left_out.clear();
        self.rules.forget(resource, None);
        if let Canary::Behind(count) = &mut copy.canary {
            *count = 0;
        }
        self.queue.forget(resource);
        let prefix = copy.prefix.clone().into();
        self.queue.push(Change::new(Subject::Entry(resource), prefix, Action::DeletePrefix));
    }

    /// The prefix in our store of each resource, and how many keys were written there.
    pub(super) fn written(&self) -> Vec<(Resource, String, usize)> {
        self.copies.iter().map(|copy| (copy.resource, copy.prefix.clone(), copy.written.len())).collect()
    }

    /// Deletes those of these keys of our store that the cluster does not have. A store without canaries does not say when it is
    /// complete, so it must have all the nodes that it had.
    pub(super) fn delete_leftovers(&mut self, found: &[(Resource, Vec<String>)]) {
        let names = found.iter().flat_map(|(resource, names)| names.iter().map(move |name| (*resource, name)));
        let leftovers: Vec<_> =
            names.filter(|(resource, name)| !self.copies[*resource as usize].written.has(name)).collect();
        if self.leased || leftovers.iter().all(|(resource, _)| *resource != Resource::Nodes) {
            for (resource, name) in leftovers {
                let key = self.copies[resource as usize].key(name);
                self.queue.push(Change::new(Subject::Entry(resource), key, Action::Delete { together: None }));
            }
        }
    }

    /// How many of the cluster's present keys are not copied, or not whole, and why the last one was refused.
    pub(super) fn left_out(&self) -> Option<(usize, &str)> {
        let count = self.copies.iter().map(|copy| copy.left_out.len()).sum();
        (count > 0).then_some((count, &self.last_refusal))
    }

    /// How many keys hold back a canary, because both stores have lost them.
    pub(super) fn doubted(&self) -> usize {
        let doubted = self.copies.iter().filter(|copy| matches!(copy.canary, Canary::Doubted(_)));
        doubted.map(|copy| copy.expected.len()).sum()
    }

    /// The next transaction; empty if none may be sent now. `time` returns the value of canaries.
    pub(super) fn poll_write(&mut self, now: Instant, time: impl Fn() -> Bytes) -> &[(u64, Change)] {
        for index in 0..self.copies.len() {
            let copy = &mut self.copies[index];
            if let Canary::Doubted(until) = &mut copy.canary
                && (*until.get_or_insert(now + reflector::HOLD) <= now || copy.expected.is_empty())
            {
                copy.expected = Default::default();
                copy.canary = Canary::Behind(self.queue.await_all(copy.resource));
            }
            if self.copies[index].canary == Canary::Behind(0) {
                self.copies[index].canary = Canary::Due;
                let (cluster, resource) = (&self.rules.cluster, self.copies[index].resource);
                let key = synced::key(cluster, Source::Cache(cluster), resource);
                self.put_own(Subject::Canary(resource), key, time());
            }
        }
        if self.queue.is_out() || self.retry.is_some_and(|at| at > now) || self.is_ahead(now) {
            return &[];
        }
        self.retry = None;
        self.queue.take(self.most)
    }

    /// The transaction was written, at this revision of our store.
    pub(super) fn handle_written(&mut self, now: Instant, revision: Revision) {
        let copies = &mut self.copies;
        let done = self.queue.done(|resource| copies[resource as usize].handle_written());
        for change in &done {
            if let Subject::Canary(resource) = change.subject {
                copies[resource as usize].canary = Canary::Written(revision);
            }
        }
        let cost = Duration::from_secs(1) * u32::try_from(done.len()).unwrap_or(u32::MAX) / RATE;
        self.paid = self.paid.max(now) + if self.is_synced() { cost } else { Duration::ZERO };
        self.backoff.reset();
    }

    /// The transaction has failed. Returns `true` if it was a single key that our store will
    /// never accept: this key is skipped.
    pub(super) fn handle_failed(&mut self, now: Instant, cause: &Cause, jitter: f64) -> bool {
        let large = match cause {
            // etcd has no error code of its own for this.
            Cause::Refused(text) => text.contains("too large") || text.contains("too many operations"),
            cause => matches!(cause, Cause::TooLarge(_)),
        };
        let copies = &mut self.copies;
        if large && self.most == 1 {
            self.queue.done(|resource| copies[resource as usize].handle_written());
            self.most = MAX_OPS;
            return true;
        }
        if large {
            // Either one value is too large, or our store has a lower limit than etcd's default.
            self.most /= 2;
        }
        self.queue.failed(|resource| copies[resource as usize].handle_written());
        self.retry = Some(now + self.backoff.next(jitter));
        false
    }

    /// When to call `poll_write` again if nothing else happens.
    pub(super) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let waits = self.queue.len() > 0 && !self.queue.is_out();
        let paced = self.is_ahead(now).then(|| self.paid - BURST);
        let doubts = self.copies.iter().filter_map(|copy| match copy.canary {
            // While a transaction is out, its answer comes first.
            Canary::Doubted(until) if !self.queue.is_out() => until,
            _ => None,
        });
        doubts.chain(self.retry.max(paced).filter(|_| waits)).min()
    }

    /// Whether to stop reading until something is written.
    pub(super) fn is_full(&self) -> bool {
        self.queue.bytes() >= MAX_WAITING
    }

    /// Whether all resources are complete for readers.
    pub(super) fn is_synced(&self) -> bool {
        self.copies.iter().all(Copied::is_synced)
    }

    /// Whether a canary was written before this revision. If one was deleted at this revision, our store has lost it.
    pub(super) fn has_written_before(&self, revision: Revision) -> bool {
        self.copies.iter().any(|copy| matches!(copy.canary, Canary::Written(at) if at < revision))
    }

    /// Whether this resource is complete for readers.
    pub(super) fn has_synced(&self, resource: Resource) -> bool {
        self.copies[resource as usize].is_synced()
    }

    /// How much is copied, and how much waits to be written.
    pub(super) fn status(&self) -> Mirrored {
        let copies = self.copies.iter();
        Mirrored {
            cluster: self.rules.cluster.clone(),
            entries: copies.clone().map(|copy| (copy.resource, copy.written.len())).collect(),
            refused: copies.map(|copy| copy.refused).sum(),
            waiting: self.queue.len(),
        }
    }

    /// Every lease that keys of this cluster were put on.
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> + use<> {
        self.slots.all()
    }

    fn is_ahead(&self, now: Instant) -> bool {
        self.paid > now + BURST
    }

    /// Writes a key of the mirror itself, to which no rule applies.
    fn put_own(&mut self, subject: Subject, key: String, value: Bytes) {
        let slot = self.slots.take();
        self.queue.push(Change::new(subject, key.into(), Action::Put { value, slot }));
    }
}

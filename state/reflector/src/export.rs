//! Writes table `exports` to etcd, and again whenever somebody else changes or deletes these keys.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvstore::{Backend, Cause, Compare, Error, Event, LeaseId, Leases, OpResult, Range, Txn, follow, list};
use parking_lot::Mutex;
use statedb::reconciler::{self, Handle, Op};
use statedb::{Reader, RowRef, Snapshot};
use tables::Export;
use tokio::sync::{Mutex as AsyncMutex, Notify, watch};

/// etcd's default limit of operations in a transaction.
const MAX_OPS: usize = 128;

/// A lost key is written again after one to two times this pause, so that not all writers write at once.
const JITTER: Duration = Duration::from_millis(250);

/// Likewise between two attempts.
const RETRY: Duration = Duration::from_millis(750);

/// For this long after a restore of the store, old values of our keys are not taken for somebody else's writes.
const AFTER_RESTORE: Duration = Duration::from_secs(60);

/// Keeps the keys of table `exports`; clones are the same.
#[derive(Clone)]
pub struct Exporter(Arc<Inner>);

/// Keys of ours that somebody else has changed or deleted.
#[derive(Debug, Clone)]
pub struct ForeignWrite {
    /// The last one.
    pub key: Arc<str>,
    /// How many there were since the start.
    pub count: u64,
    /// Whether all of them were deleted, and none was given another value.
    pub are_deletes: bool,
}

struct Inner {
    store: Arc<dyn Backend>,
    leases: Arc<Leases>,
    exports: Reader<Export>,
    /// Prefixes under which nobody else writes: keys there without a row are deleted.
    owned: Vec<String>,
    to_verify: Mutex<ToVerify>,
    verify_wanted: Notify,
    /// Those of them that a watch reported with another value, or as deleted.
    reported: Mutex<HashSet<Arc<str>>>,
    /// When the store was last found restored or replaced.
    restored: Mutex<Option<Instant>>,
    foreign_writes: watch::Sender<Option<ForeignWrite>>,
    /// One writer at a time: a key put again must not overtake its own update.
    writing: AsyncMutex<Written>,
}

/// Keys to compare with the store. They are due together, so that a node which has lost all of them needs one transaction.
#[derive(Default)]
struct ToVerify {
    keys: BTreeSet<Arc<str>>,
    at: Option<Instant>,
}

/// The revision of each row that was written.
type Written = HashMap<Arc<str>, u64>;

struct Target(Exporter);

// === impl Exporter ===

impl Exporter {
    /// `owned`: prefixes to prune once the table is initialised. Agents own none: their keys die with their leases.
    pub fn new(store: Arc<dyn Backend>, leases: Arc<Leases>, exports: Reader<Export>, owned: Vec<String>) -> Self {
        Self(Arc::new(Inner {
            store,
            leases,
            exports,
            owned,
            to_verify: Mutex::default(),
            verify_wanted: Notify::new(),
            reported: Mutex::default(),
            restored: Mutex::default(),
            foreign_writes: watch::Sender::new(None),
            writing: AsyncMutex::default(),
        }))
    }

    /// A handle for [`run`](Self::run). Its interval of comparing all keys differs between processes, so that agents which
    /// started together do not keep asking together.
    pub fn handle() -> Handle<Export> {
        let options = reconciler::Options::default();
        Handle::new(reconciler::Options { resync: options.resync.mul_f64(rand::random_range(0.7..=1.0)), ..options })
    }

    /// Changes whenever a key that somebody else changed or deleted is written again.
    pub fn foreign_writes(&self) -> watch::Receiver<Option<ForeignWrite>> {
        self.0.foreign_writes.subscribe()
    }

    /// Keeps the keys until the future is dropped.
    pub async fn run(self, handle: Handle<Export>) {
        let exports = self.0.exports.clone();
        tokio::select! {
            () = reconciler::run(exports, Target(self.clone()), handle) => {}
            () = self.reassert() => {}
            () = self.watch_leases() => {}
        }
    }

    /// Follows a prefix of ours for what others do to it, until the future is dropped. For prefixes that no import
    /// follows.
    pub async fn follow_own(self, prefix: String) {
        let (mut follower, driver) = follow(Arc::clone(&self.0.store), prefix);
        let watch = async {
            while let Some(events) = follower.next().await {
                let mut unproven = false;
                for event in events {
                    match event {
                        Event::Created(kv) | Event::Modified(kv) => self.handle_foreign(&kv.key, Some(&kv.value)),
                        Event::Deleted { key, .. } => self.handle_foreign(&key, None),
                        Event::StoreUnknown => self.handle_store_unknown(),
                        Event::Relisted { unproven: count } => unproven = count > 0,
                        Event::ListDone => {}
                    }
                }
                if unproven {
                    // No rows depend on these keys, and missing ones are written again in any case.
                    follower.accept_absence().await;
                }
            }
        };
        tokio::select! {
            () = driver => {}
            () = watch => {}
        }
    }

    /// A watch reported this value of a key, or `None` for a delete. Keys that are not ours are ignored.
    pub fn handle_foreign(&self, key: &[u8], value: Option<&[u8]>) {
        let exports = self.0.exports.snapshot();
        if exports.is_empty() {
            return;
        }
        let Ok(key) = std::str::from_utf8(key) else { return };
        let key: Arc<str> = key.into();
        if exports.get(&key).is_some_and(|row| Some(&*row.value) != value) {
            if self.0.restored.lock().is_none_or(|at| at + AFTER_RESTORE <= runtime::now()) {
                self.0.reported.lock().insert(Arc::clone(&key));
            }
            self.verify_after(JITTER, [key]);
        }
    }

    /// The store was restored or replaced, and may have lost all our keys.
    pub fn handle_store_unknown(&self) {
        *self.0.restored.lock() = Some(runtime::now());
        self.verify_after(JITTER, self.0.exports.snapshot().iter().map(|row| Arc::clone(&row.key)));
    }

    /// After one to two times the pause, or with the keys that wait already.
    fn verify_after(&self, pause: Duration, keys: impl IntoIterator<Item = Arc<str>>) {
        let mut to_verify = self.0.to_verify.lock();
        to_verify.at.get_or_insert_with(|| runtime::now() + pause.mul_f64(1.0 + rand::random::<f64>()));
        to_verify.keys.extend(keys);
        drop(to_verify);
        self.0.verify_wanted.notify_one();
    }

    async fn watch_leases(&self) {
        let mut lost = self.0.leases.lost_keys("");
        while let Some(key) = lost.recv().await {
            let mut keys = vec![key];
            while let Ok(key) = lost.try_recv() {
                keys.push(key);
            }
            let exports = self.0.exports.snapshot();
            let ours = keys.iter().filter_map(|key| std::str::from_utf8(key).ok().map(Arc::<str>::from));
            self.verify_after(JITTER, ours.filter(|key| exports.get(key).is_some()));
        }
    }

    /// Reads the keys that are due and writes again those whose value or lease is wrong.
    async fn reassert(&self) {
        loop {
            let next = self.0.to_verify.lock().at;
            tokio::select! {
                () = runtime::sleep_until(next) => {}
                () = self.0.verify_wanted.notified() => continue,
            }
            let due: Vec<Arc<str>> = std::mem::take(&mut *self.0.to_verify.lock()).keys.into_iter().collect();
            for keys in due.chunks(MAX_OPS) {
                let failed = self.restore(keys).await;
                if !failed.is_empty() {
                    self.verify_after(RETRY, failed);
                }
            }
        }
    }

    /// Returns the keys that could not be compared or written.
    async fn restore(&self, keys: &[Arc<str>]) -> Vec<Arc<str>> {
        let mut written = self.0.writing.lock().await;
        let exports = self.0.exports.snapshot();
        let rows: Vec<RowRef<Export>> = keys.iter().filter_map(|key| exports.get(key).cloned()).collect();
        let results = self.verify(&rows, &mut written).await;
        let mut reported = self.0.reported.lock();
        for key in keys {
            reported.remove(key);
        }
        rows.iter().zip(results).filter(|(_, result)| result.is_err()).map(|(row, _)| Arc::clone(&row.key)).collect()
    }

    /// Reads the keys of these rows and puts those that differ in value or lease.
    async fn verify(&self, rows: &[RowRef<Export>], written: &mut Written) -> Vec<Result<(), Error>> {
        if rows.is_empty() {
            return Vec::new();
        }
        let reads = rows.iter().map(|row| kvstore::Op::Range(Range::key(bytes(&row.key))));
        let answer = match self.0.store.txn(Txn::when([]).then(reads)).await {
            Ok(answer) => answer,
            Err(error) => return rows.iter().map(|_| Err(error.clone())).collect(),
        };
        let held = self.0.leases.held();
        let mut results: Vec<Result<(), Error>> = rows.iter().map(|_| Ok(())).collect();
        let (mut wrong, mut suspects) = (Vec::new(), Vec::new());
        for (index, (row, found)) in rows.iter().zip(answer.results).enumerate() {
            let OpResult::Range(found) = found else { continue };
            let right = found.first().is_some_and(|kv| {
                let lease = row.leased.then(|| self.0.leases.claim(&bytes(&row.key))).flatten();
                lease.is_some() == row.leased && kv.lease == lease && kv.value[..] == row.value[..]
            });
            if right {
                written.insert(Arc::clone(&row.key), row.revision());
            } else {
                let is_changed = found.first().is_none_or(|kv| kv.value[..] != row.value[..]);
                // Our own update may not be written yet.
                if is_changed
                    && written.get(&row.key) == Some(&row.revision())
                    && self.0.reported.lock().contains(&row.key)
                {
                    suspects.push((Arc::clone(&row.key), found.is_empty()));
                }
                wrong.push((index, Op::Update(row.clone())));
            }
        }
        if !wrong.is_empty() {
            tracing::info!(
                keys = wrong.len(),
                first = &*rows[wrong[0].0].key,
                "restored our keys that were missing or changed in the store"
            );
        }
        let (indexes, ops): (Vec<usize>, Vec<Op<Export>>) = wrong.into_iter().unzip();
        for (index, result) in indexes.into_iter().zip(self.write(&ops, written).await) {
            results[index] = result;
        }
        // If we are on the same leases after the write, no lease has ended and deleted the keys.
        let same_leases = !held.is_empty() && self.0.leases.held() == held && results.iter().all(Result::is_ok);
        for (key, is_deleted) in suspects.into_iter().filter(|(_, is_deleted)| !is_deleted || same_leases) {
            self.0.foreign_writes.send_modify(|last| {
                let count = last.as_ref().map_or(0, |last| last.count) + 1;
                let are_deletes = is_deleted && last.as_ref().is_none_or(|last| last.are_deletes);
                *last = Some(ForeignWrite { key, count, are_deletes });
            });
        }
        results
    }

    /// Carries out the operations, many in one transaction.
    async fn write(&self, ops: &[Op<Export>], written: &mut Written) -> Vec<Result<(), Error>> {
        let mut outcome = Vec::with_capacity(ops.len());
        for run in transactions(ops) {
            outcome.extend(self.write_together(run, written).await);
        }
        outcome
    }

    /// Carries out the operations in one transaction.
    async fn write_together(&self, ops: &[Op<Export>], written: &mut Written) -> Vec<Result<(), Error>> {
        let outcome = match self.transact(ops).await {
            Err(error) if !error.is_retryable() && ops.len() > 1 => {
                // One operation makes the whole transaction fail, or its lease is gone: try each by itself.
                let mut results = Vec::with_capacity(ops.len());
                for op in ops {
                    let one = self.transact(std::slice::from_ref(op)).await;
                    results.push(one);
                }
                results
            }
            outcome => vec![outcome; ops.len()],
        };
        for (op, result) in ops.iter().zip(&outcome) {
            match (op, result) {
                (Op::Update(row), Ok(())) => drop(written.insert(Arc::clone(&row.key), row.revision())),
                (Op::Delete(row), Ok(())) => {
                    written.remove(&row.key);
                    self.0.leases.release(&bytes(&row.key));
                }
                (Op::Update(row) | Op::Delete(row), Err(_)) => drop(written.remove(&row.key)),
            }
        }
        outcome
    }

    /// One transaction, and another if the store does not know our lease.
    async fn transact(&self, ops: &[Op<Export>]) -> Result<(), Error> {
        let mut again = true;
        loop {
            let mut leases: Vec<LeaseId> = Vec::new();
            let mut list = Vec::with_capacity(ops.len());
            for op in ops {
                match op {
                    Op::Delete(row) => list.push(kvstore::Op::delete(bytes(&row.key))),
                    Op::Update(row) => {
                        let key = bytes(&row.key);
                        let lease = if row.leased { Some(self.0.leases.lease_for(&key).await?) } else { None };
                        leases.extend(lease.filter(|lease| !leases.contains(lease)));
                        list.push(kvstore::Op::put(key, Bytes::copy_from_slice(&row.value), lease));
                    }
                }
            }
            match self.0.store.txn(Txn::when([]).then(list)).await {
                // With several leases it is not known which one is missing: the caller then tries each key by itself.
                Err(error) if error.cause == Cause::LeaseNotFound && leases.len() == 1 && again => {
                    self.0.leases.handle_lease_not_found(leases[0]);
                    again = false;
                }
                answer => return answer.map(|_| ()),
            }
        }
    }
}

// === impl Target ===

impl reconciler::Target<Export> for Target {
    type Error = Error;

    async fn apply(&mut self, batch: &[Op<Export>]) -> Vec<Result<(), Error>> {
        let exporter = &self.0;
        let leases = &exporter.0.leases;
        if let Err(error) = leases.inherit().await {
            return vec![Err(error); batch.len()];
        }
        let may_exist = |row: &Export| !row.leased || leases.is_inherited(row.key.as_bytes());
        let mut written = exporter.0.writing.lock().await;
        let mut results = Vec::with_capacity(batch.len());
        for part in batch.chunks(MAX_OPS) {
            let mut outcome: Vec<Result<(), Error>> = part.iter().map(|_| Ok(())).collect();
            let (mut known, mut fresh) = (Vec::new(), Vec::new());
            for (index, op) in part.iter().enumerate() {
                match op {
                    // Each put wakes every reader of the mesh, so read first: at a periodic resync, and for
                    // keys that an earlier writer has left.
                    Op::Update(row) if written.get(&row.key).map_or(may_exist(row), |at| *at == row.revision()) => {
                        known.push((index, row));
                    }
                    op => fresh.push((index, op.clone())),
                }
            }
            let (indexes, rows): (Vec<usize>, Vec<RowRef<Export>>) =
                known.into_iter().map(|(index, row)| (index, row.clone())).unzip();
            for (index, result) in indexes.into_iter().zip(exporter.verify(&rows, &mut written).await) {
                outcome[index] = result;
            }
            let (indexes, ops): (Vec<usize>, Vec<Op<Export>>) = fresh.into_iter().unzip();
            for (index, result) in indexes.into_iter().zip(exporter.write(&ops, &mut written).await) {
                outcome[index] = result;
            }
            results.extend(outcome);
        }
        results
    }

    async fn prune(&mut self, live: &Snapshot<Export>) -> Result<usize, Error> {
        let inner = &self.0.0;
        let mut count = 0;
        for prefix in &inner.owned {
            let found = list(&*inner.store, prefix.clone(), 0).await?;
            for kv in found.kvs {
                let key = std::str::from_utf8(&kv.key).ok().map(Arc::<str>::from);
                if key.is_some_and(|key| live.get(&key).is_some()) {
                    continue;
                }
                // Only if it is unchanged: somebody may have written it since it was read.
                let delete = Txn::when([Compare::ModRevision(kv.key.clone(), kv.mod_revision)])
                    .then([kvstore::Op::delete(kv.key.clone())]);
                let answer = inner.store.txn(delete).await?;
                count += usize::from(answer.succeeded);
            }
        }
        Ok(count)
    }
}

/// Splits operations into transactions, each with at most one delete of a leased key. Readers take several such deletes at one
/// revision for the end of a lease, and hold them.
fn transactions(ops: &[Op<Export>]) -> Vec<&[Op<Export>]> {
    let leased_delete = |op: &Op<Export>| matches!(op, Op::Delete(row) if row.leased);
    let (mut found, mut start) = (Vec::new(), 0);
    let mut deletes = false;
    for (index, op) in ops.iter().enumerate() {
        if leased_delete(op) && std::mem::replace(&mut deletes, true) {
            found.push(&ops[start..index]);
            start = index;
        }
    }
    if start < ops.len() {
        found.push(&ops[start..]);
    }
    found
}

fn bytes(key: &str) -> Bytes {
    Bytes::copy_from_slice(key.as_bytes())
}

//! Stands between a simulated node's client and its list-watch, and notes what arrives.
//!
//! One machine cannot hold 5,000 copies of the cluster, nor list them. So most nodes are light: they ask for one key instead of a
//! list, and pass on only what their list-watch needs to resume. They still receive and decode every event.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use kvstore::{
    Backend, Client, Header, KeyEvent, LeaseGrant, LeaseId, LeaseKeys, Pending, Range, RangeResult, Revision,
    ServerStatus, Txn, TxnResult, WatchBatch, WatchStream,
};

use crate::content::{self, IPS, Pod};
use crate::progress::Progress;

/// A light node passes on the put of one revision in so many.
const SAMPLED: Revision = 64;

pub(crate) struct Tap {
    pub(crate) client: Arc<Client>,
    pub(crate) seen: Arc<Seen>,
}

/// What a node's watches have reported.
pub(crate) struct Seen {
    pub(crate) progress: Arc<Progress>,
    pub(crate) is_light: bool,
    pub(crate) open_watches: AtomicU32,
    /// The turn of the newest pod.
    pub(crate) newest: AtomicU32,
}

struct Tapped {
    stream: Box<dyn WatchStream>,
    seen: Arc<Seen>,
    is_of_ips: bool,
    is_open: bool,
}

impl Backend for Tap {
    fn range(&self, range: Range) -> Pending<'_, RangeResult> {
        if !self.seen.is_light {
            return self.client.range(range);
        }
        // Not the whole range with a limit: etcd would count its keys.
        let last = Pod::at(self.seen.progress.started_in_kernel.load(Relaxed) - 1);
        let of_pod = last.leased_keys()[0].key.to_string();
        let keys = [of_pod, content::node_key(0), wire::identity::id_key(last.identity())];
        let key = keys.into_iter().map(Bytes::from).find(|key| range.contains(key)).unwrap_or(range.key);
        self.client.range(Range::key(key).at(range.revision))
    }

    fn watch(&self, range: Range, from: Revision) -> Pending<'_, Box<dyn WatchStream>> {
        Box::pin(async move {
            let is_of_ips = range.key == IPS;
            let stream = self.client.watch(range, from).await?;
            Ok(Box::new(Tapped { stream, seen: Arc::clone(&self.seen), is_of_ips, is_open: false }) as _)
        })
    }

    fn put(&self, key: Bytes, value: Bytes, lease: Option<LeaseId>) -> Pending<'_, Header> {
        self.client.put(key, value, lease)
    }

    fn delete(&self, key: Bytes) -> Pending<'_, (Header, i64)> {
        self.client.delete(key)
    }

    fn txn(&self, txn: Txn) -> Pending<'_, TxnResult> {
        self.client.txn(txn)
    }

    fn lease_grant(&self, ttl: Duration) -> Pending<'_, LeaseGrant> {
        self.client.lease_grant(ttl)
    }

    fn lease_keep_alive(&self, lease: LeaseId) -> Pending<'_, Duration> {
        self.client.lease_keep_alive(lease)
    }

    fn lease_time_left(&self, lease: LeaseId) -> Pending<'_, Duration> {
        self.client.lease_time_left(lease)
    }

    fn lease_keys(&self, lease: LeaseId) -> Pending<'_, LeaseKeys> {
        self.client.lease_keys(lease)
    }

    fn lease_revoke(&self, lease: LeaseId) -> Pending<'_, Header> {
        self.client.lease_revoke(lease)
    }

    fn compact(&self, revision: Revision) -> Pending<'_, ()> {
        self.client.compact(revision)
    }

    fn status(&self) -> Pending<'_, ServerStatus> {
        self.client.status()
    }
}

impl WatchStream for Tapped {
    fn next(&mut self) -> Pending<'_, WatchBatch> {
        Box::pin(async move {
            let mut batch = self.stream.next().await?;
            if !std::mem::replace(&mut self.is_open, true) {
                self.seen.open_watches.fetch_add(1, Relaxed);
            }
            if self.is_of_ips {
                self.seen.note(&batch.events);
            }
            if self.seen.is_light {
                thin_out(&mut batch.events);
            }
            Ok(batch)
        })
    }
}

impl Drop for Tapped {
    fn drop(&mut self) {
        self.seen.open_watches.fetch_sub(self.is_open.into(), Relaxed);
    }
}

impl Seen {
    fn note(&self, events: &[KeyEvent]) {
        let now = self.progress.now();
        for event in events {
            let KeyEvent::Put(kv) = event else { continue };
            let Some(turn) = Pod::of_key(&kv.key).and_then(Pod::turn) else { continue };
            self.progress.arrived(turn, now);
            self.newest.fetch_max(turn, Relaxed);
        }
    }
}

/// Leaves a put now and then, which later proves that the store is the same, and the last revision.
fn thin_out(events: &mut Vec<KeyEvent>) {
    let Some(&(KeyEvent::Put(kvstore::KeyValue { mod_revision: revision, .. }) | KeyEvent::Delete { revision, .. })) =
        events.last()
    else {
        return;
    };
    let put =
        events.iter().rfind(|event| matches!(event, KeyEvent::Put(kv) if kv.mod_revision % SAMPLED == 0)).cloned();
    *events = put.into_iter().chain([KeyEvent::Delete { key: Bytes::new(), revision }]).collect();
}

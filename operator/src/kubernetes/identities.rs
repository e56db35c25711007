//! Keeps CiliumIdentity objects and the identities of the store equal.
//!
//! ```text
//!   in the store only ──> the object is created
//!   an object only ──> collected from the store a short while ago? ──yes──> the object is deleted
//!                                    └─ no ──> copied to the store, if the mode reads objects
//! ```
//! A store that is new or wiped therefore deletes no object. When all objects are copied, a key in the store tells the
//! agents that they may allocate numbers.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use k8s::write::cilium_objects;
use k8s::{Connection, IdentityMode, RequestError};
use kvstore::{Backend, Compare, Op, Range, Txn};
use model::{ClusterName, Labels, NumericIdentity};
use statedb::{Reader, Snapshot, Writer};
use tables::{Alarm, Identity, MeshData, MeshObject};
use wire::own;

/// Interval at which failed requests are repeated, and at which the key for the agents is looked for.
const RETRY: Duration = Duration::from_secs(5);

pub(super) struct Sync {
    pub(super) mode: IdentityMode,
    pub(super) connection: Connection,
    pub(super) store: Arc<dyn Backend>,
    pub(super) cluster: ClusterName,
    /// The numbers of this cluster.
    pub(super) range: RangeInclusive<u32>,
    pub(super) identities: Reader<Identity>,
    pub(super) objects: Reader<MeshObject>,
    pub(super) alarms: Writer<Alarm>,
}

#[derive(Debug, thiserror::Error)]
enum SyncError {
    #[error(transparent)]
    Store(#[from] kvstore::Error),
    #[error(transparent)]
    Kubernetes(#[from] RequestError),
}

// === impl Sync ===

impl Sync {
    /// Runs until the future is dropped. The directions are independent: agents wait for the import, and must not wait for
    /// an API server that refuses writes.
    pub(super) async fn run(&self) {
        self.objects.wait_for(Snapshot::is_initialised).await;
        tokio::select! {
            () = self.keep_imported(), if self.mode.reads_objects() => {}
            () = self.follow() => {}
        }
    }

    async fn keep_imported(&self) {
        loop {
            if let Err(error) = self.import_all().await {
                tracing::warn!(error = error.full(), "cannot copy CiliumIdentity objects to the store; trying again");
            }
            runtime::sleep(RETRY).await;
        }
    }

    /// Copies all objects, once for each store.
    async fn import_all(&self) -> Result<(), kvstore::Error> {
        let done = own::identities_imported_key(&self.cluster);
        if !self.store.range(Range::key(done.clone())).await?.kvs.is_empty() {
            return Ok(());
        }
        let objects: Vec<_> = self.objects.snapshot().iter().filter_map(|row| identity_of(row)).collect();
        for (number, labels) in objects.iter().filter(|(number, _)| self.range.contains(&number.get())) {
            self.import(*number, labels).await?;
        }
        self.store.put(done.into(), "".into(), None).await?;
        tracing::info!(objects = objects.len(), "took over the numbers of CiliumIdentity objects");
        Ok(())
    }

    async fn import(&self, number: NumericIdentity, labels: &Labels) -> Result<(), kvstore::Error> {
        let key = wire::identity::id_key(number);
        let unused = [key.clone(), own::freed_key(&self.cluster, number)].map(|key| Compare::Version(key.into(), 0));
        self.store.txn(Txn::when(unused).then([Op::put(key, wire::identity::encode(labels), None)])).await.map(drop)
    }

    async fn follow(&self) {
        self.identities.wait_for(Snapshot::is_initialised).await;
        let (mut identities, mut objects) = (self.identities.changes(), self.objects.changes());
        let mut due = BTreeSet::new();
        loop {
            due.extend(identities.drain().iter().map(|change| change.row().id));
            due.extend(objects.drain().iter().filter_map(|change| Some(identity_of(change.row())?.0)));
            for number in std::mem::take(&mut due) {
                if let Err(error) = self.sync(number).await {
                    tracing::warn!(%number, error = runtime::chain(&error), "cannot update a CiliumIdentity; trying again");
                    due.insert(number);
                    runtime::sleep(RETRY).await;
                }
            }
            if due.is_empty() {
                tokio::select! {
                    () = identities.wait() => {}
                    () = objects.wait() => {}
                }
            }
        }
    }

    async fn sync(&self, number: NumericIdentity) -> Result<(), SyncError> {
        let stored = self.identities.snapshot().get(&number).map(|row| row.labels.clone());
        let object = self.objects.snapshot().by("identity", number.get()).find_map(|row| identity_of(row));
        let (path, alarm) = (cilium_objects::identity_path(number), format!("identities/object/{number}"));
        let complain = |why: &str| {
            let message = format!("CiliumIdentity {number} is not used, because {why}: delete the object");
            tracing::warn!("{message}");
            self.alarms.upsert(Alarm::notice(alarm.as_str(), message));
        };
        self.alarms.delete(&alarm.as_str().into());
        match (stored, object.map(|(_, labels)| labels)) {
            (Some(stored), Some(labels)) if stored != labels => complain("the number has other labels in the store"),
            (Some(_), Some(_)) | (None, None) => {}
            (Some(labels), None) => {
                match self.connection.create(&path, &cilium_objects::identity(number, &labels)).await {
                    Ok(_) | Err(RequestError::Conflict(_)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            (None, Some(_)) if !self.range.contains(&number.get()) => complain("the number is of another cluster id"),
            (None, Some(labels)) => {
                if !self.store.range(Range::key(own::freed_key(&self.cluster, number))).await?.kvs.is_empty() {
                    self.connection.delete(&path).await?;
                } else if self.mode.reads_objects() {
                    self.import(number, &labels).await?;
                }
            }
        }
        Ok(())
    }
}

fn identity_of(object: &MeshObject) -> Option<(NumericIdentity, Labels)> {
    let MeshData::Identity(number, labels) = &object.data else { return None };
    Some((*number, labels.clone()))
}

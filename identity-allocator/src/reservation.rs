//! Reserves the numbers that this node knows in a store that was restored or replaced.
//!
//! Pods of nodes that are not back yet still have such numbers. A node that never knew them would give them to other labels, and
//! policies would confuse the two. Only the numbers are reserved: this node's labels for them may be out of date.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Compare, Error, Op, Range, Revision, Txn};
use model::ClusterName;
use statedb::{Reader, Snapshot};
use tables::{Alarm, Identity};
use wire::own::{self, Reservation};

const RETRY: Duration = Duration::from_secs(1);
/// The store may be restored once more while the alarm lasts.
const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// What [`run_reservation`] needs.
pub struct ReservationInputs {
    /// The numbers that this node knows, also those that the store lacks.
    pub identities: Reader<Identity>,
    /// The agent's alarms.
    pub alarms: Reader<Alarm>,
    /// The name of the alarm that lasts while the store lacks some of those numbers.
    pub store_unknown: Arc<str>,
    /// The store.
    pub store: Arc<dyn Backend>,
    /// Our own cluster.
    pub cluster: ClusterName,
    /// The numbers that this cluster may allocate.
    pub range: RangeInclusive<u32>,
}

/// What a store has reserved.
pub(crate) struct Stored {
    store_id: u64,
    /// With its revision.
    pub(crate) reservation: Option<(Revision, Reservation)>,
}

/// Runs until the future is dropped.
pub async fn run_reservation(inputs: ReservationInputs) {
    let is_unknown = |alarms: &Snapshot<Alarm>| alarms.get(&inputs.store_unknown).is_some();
    loop {
        inputs.alarms.wait_for(is_unknown).await;
        // The table loses the missing numbers when the alarm ends.
        let numbers = inputs.numbers();
        let store_id = inputs.add_until_done(&numbers).await;
        tokio::select! {
            _ = inputs.alarms.wait_for(|alarms| !is_unknown(alarms)) => {}
            () = inputs.wait_for_loss(store_id, &numbers) => {}
        }
    }
}

pub(crate) async fn read(store: &dyn Backend, cluster: &ClusterName) -> Result<Stored, Error> {
    let found = store.range(Range::key(own::reservation_key(cluster))).await?;
    let reservation = found.kvs.first().map(|kv| (kv.mod_revision, own::decode_reservation(&kv.value)));
    Ok(Stored { store_id: found.header.cluster_id, reservation })
}

// === impl Stored ===

impl Stored {
    fn has(&self, numbers: &Reservation) -> bool {
        self.reservation.as_ref().is_some_and(|(_, reserved)| reserved.is_superset(numbers))
    }
}

// === impl ReservationInputs ===

impl ReservationInputs {
    fn numbers(&self) -> Reservation {
        self.identities.snapshot().iter().map(|row| row.id).filter(|id| self.range.contains(&id.get())).collect()
    }

    /// Returns the ID of the store.
    async fn add_until_done(&self, numbers: &Reservation) -> u64 {
        loop {
            // The status shows a store that fails.
            if let Ok(Some(store_id)) = self.add(numbers).await {
                return store_id;
            }
            runtime::sleep(RETRY).await;
        }
    }

    /// Returns `None` if another node was faster. All know nearly the same numbers, so few have to write.
    async fn add(&self, numbers: &Reservation) -> Result<Option<u64>, Error> {
        let stored = read(&*self.store, &self.cluster).await?;
        if stored.has(numbers) {
            return Ok(Some(stored.store_id));
        }
        let (revision, reserved) = stored.reservation.unwrap_or_default();
        let key = own::reservation_key(&self.cluster);
        let is_unchanged = Compare::ModRevision(key.clone().into(), revision);
        let put = Op::put(key, own::encode_reservation(&(&reserved | numbers)), None);
        let answer = self.store.txn(Txn::when([is_unchanged]).then([put])).await?;
        Ok(answer.succeeded.then_some(answer.header.cluster_id))
    }

    async fn wait_for_loss(&self, store_id: u64, numbers: &Reservation) {
        loop {
            runtime::sleep(LOOK_AGAIN).await;
            let stored = read(&*self.store, &self.cluster).await;
            if stored.is_ok_and(|stored| stored.store_id != store_id || !stored.has(numbers)) {
                return;
            }
        }
    }
}

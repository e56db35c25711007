//! Reserves the numbers that this node knows in a store that was restored or replaced.
//!
//! Pods of nodes that are not back yet still have such numbers. A node that never knew them would give them to other labels, and
//! policies would confuse the two. Only the numbers are reserved: this node's labels for them may be out of date.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Compare, Error, Op, Range, Revision, Txn};
use model::{ClusterName, NumericIdentity};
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

/// Runs until the future is dropped.
pub async fn run_reservation(inputs: ReservationInputs) {
    let is_unknown = |alarms: &Snapshot<Alarm>| alarms.get(&inputs.store_unknown).is_some();
    loop {
        inputs.alarms.wait_for(is_unknown).await;
        // The table loses the missing numbers when the alarm ends.
        inputs.add_until_done(&inputs.numbers()).await;
        tokio::select! {
            _ = inputs.alarms.wait_for(|alarms| !is_unknown(alarms)) => {}
            () = inputs.wait_for_loss() => {}
        }
    }
}

pub(crate) async fn read(store: &dyn Backend, cluster: &ClusterName) -> Result<Option<(Revision, Reservation)>, Error> {
    let found = store.range(Range::key(own::reservation_key(cluster))).await?;
    Ok(found.kvs.first().map(|kv| (kv.mod_revision, Reservation::decode(&kv.value))))
}

// === impl ReservationInputs ===

impl ReservationInputs {
    fn numbers(&self) -> BTreeSet<NumericIdentity> {
        self.identities.snapshot().iter().map(|row| row.id).filter(|id| self.range.contains(&id.get())).collect()
    }

    async fn add_until_done(&self, numbers: &BTreeSet<NumericIdentity>) {
        // The status shows a store that fails.
        while !self.add(numbers).await.unwrap_or_default() {
            runtime::sleep(RETRY).await;
        }
    }

    /// Returns false if another node was faster. All know nearly the same numbers, so few have to write.
    async fn add(&self, numbers: &BTreeSet<NumericIdentity>) -> Result<bool, Error> {
        let (revision, mut reservation) = read(&*self.store, &self.cluster).await?.unwrap_or_default();
        if reservation.is_complete && reservation.numbers.is_superset(numbers) {
            return Ok(true);
        }
        reservation.numbers.extend(numbers);
        reservation.is_complete = true;
        let key = own::reservation_key(&self.cluster);
        let is_unchanged = Compare::ModRevision(key.clone().into(), revision);
        let txn = Txn::when([is_unchanged]).then([Op::put(key, reservation.encode(), None)]);
        Ok(self.store.txn(txn).await?.succeeded)
    }

    async fn wait_for_loss(&self) {
        loop {
            runtime::sleep(LOOK_AGAIN).await;
            let found = read(&*self.store, &self.cluster).await;
            if found.is_ok_and(|found| found.is_none_or(|(_, reservation)| !reservation.is_complete)) {
                return;
            }
        }
    }
}

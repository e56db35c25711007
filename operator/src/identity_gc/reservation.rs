//! Ends the reservation of the numbers that a former store had.

use std::time::Duration;

use kvstore::{Backend, Compare, Error, Op, Range, Txn};
use model::ClusterName;

/// Time for an administrator to bring all hosts back.
const LIFETIME: Duration = Duration::from_hours(24);

/// Gives it a lease, if it has none. A node that adds numbers removes the lease, so the time begins again.
pub(super) async fn limit(store: &dyn Backend, cluster: &ClusterName) -> Result<(), Error> {
    let found = store.range(Range::key(wire::own::reservation_key(cluster))).await?;
    let Some(kv) = found.kvs.into_iter().find(|kv| kv.lease.is_none()) else { return Ok(()) };
    let lease = store.lease_grant(LIFETIME).await?.id;
    let is_unchanged = Compare::ModRevision(kv.key.clone(), kv.mod_revision);
    store.txn(Txn::when([is_unchanged]).then([Op::put(kv.key, kv.value, Some(lease))])).await.map(drop)
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reservation_gets_one_lease() {
        let (store, cluster) = (Fake::new(), "east".parse().unwrap());
        let key = wire::own::reservation_key(&cluster);
        let after_a_round = async || {
            limit(&store, &cluster).await.unwrap();
            store.range(Range::key(key.clone())).await.unwrap().kvs.pop()
        };
        assert_eq!(after_a_round().await, None);
        store.put(key.clone().into(), "300".into(), None).await.unwrap();
        let leased = after_a_round().await.unwrap();
        assert_eq!((&leased.value[..], leased.lease.is_some()), (&b"300"[..], true));
        assert_eq!(after_a_round().await, Some(leased));
    }
}

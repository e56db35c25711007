//! Keeps the lease of the process's last run. To move its keys to a new one would send each of them to every watcher.
//!
//! Keys of that run that this one does not ask for are deleted after a lease's time, when they would have expired.

use std::time::Duration;

use bytes::Bytes;
use tracing::{debug, info};

use super::Leases;
use crate::{Compare, Error, LeaseId, Op, Range, Txn};

/// Between two attempts to delete a key.
const RETRY: Duration = Duration::from_secs(5);

impl Leases {
    /// If the store has this key with this value, its lease is that of our last run. Call it before any lease is needed.
    pub fn inherit_from(&self, key: Bytes, value: Bytes) {
        *self.earlier_run.lock() = Some((key, value));
    }

    /// Looks for the lease of the last run, unless that is done.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn inherit(&self) -> Result<(), Error> {
        if self.earlier_run.lock().is_none() {
            return Ok(());
        }
        let _one = self.granting.lock().await;
        let Some((key, value)) = self.earlier_run.lock().clone() else { return Ok(()) };
        match self.renew_lease_of(key, &value).await {
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => info!(error = error.full(), "cannot keep the lease of the last run: taking a new one"),
            Ok(()) => {}
        }
        *self.earlier_run.lock() = None;
        Ok(())
    }

    /// Whether the last run has left this key, and this one has not asked for it yet.
    pub fn is_inherited(&self, key: &[u8]) -> bool {
        self.pool.lock().inherited().contains(key)
    }

    /// The lease on which this key should be, if it has one. An inherited key is kept from now on.
    pub fn claim(&self, key: &Bytes) -> Option<LeaseId> {
        self.pool.lock().claim(key)
    }

    async fn renew_lease_of(&self, key: Bytes, value: &Bytes) -> Result<(), Error> {
        let found = self.backend.range(Range::key(key)).await?.kvs.pop();
        let Some(lease) = found.filter(|kv| kv.value == value).and_then(|kv| kv.lease) else { return Ok(()) };
        let keys = self.backend.lease_keys(lease).await?;
        // A lease's time cannot be changed.
        if keys.ttl == self.ttl {
            let asked = runtime::now();
            self.backend.lease_keep_alive(lease).await?;
            self.pool.lock().handle_inherited(asked, lease, keys);
            self.granted.notify_one();
            self.inherited.notify_one();
        }
        Ok(())
    }

    pub(super) async fn delete_unclaimed(&self) {
        self.inherited.notified().await;
        runtime::sleep(self.ttl).await;
        let next = || {
            let pool = self.pool.lock();
            pool.inherited().iter().find_map(|key| Some((key.clone(), pool.lease_of(key)?)))
        };
        while let Some((key, lease)) = next() {
            let deleted = self.delete_from(lease, &key).await;
            let is_claimed = {
                let mut pool = self.pool.lock();
                let is_claimed = !pool.inherited().contains(&key);
                if !is_claimed && !deleted.as_ref().is_err_and(Error::is_retryable) {
                    pool.release(&key);
                }
                is_claimed
            };
            if is_claimed {
                // Its new owner may have seen it just before it was deleted.
                self.tell(lease, vec![key]);
            }
            if let Err(error) = deleted {
                debug!(error = error.full(), "cannot delete a key of the last run");
                runtime::sleep(RETRY).await;
            }
        }
    }

    /// Leaves a key that has another lease by now: an address may have moved to another node.
    async fn delete_from(&self, lease: LeaseId, key: &Bytes) -> Result<(), Error> {
        let found = self.backend.range(Range::key(key.clone())).await?.kvs.pop();
        if let Some(kv) = found.filter(|kv| kv.lease == Some(lease) && self.is_inherited(key)) {
            let unchanged = Compare::ModRevision(kv.key, kv.mod_revision);
            self.backend.txn(Txn::when([unchanged]).then([Op::delete(key.clone())])).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Backend, KEY_LEASE_TTL, fake::Fake};

    async fn after_a_run() -> (Fake, LeaseId) {
        let fake = Fake::new();
        let leases = Leases::new(Arc::new(fake.clone()), KEY_LEASE_TTL);
        for key in ["gone", "kept", "moved", "name"] {
            leases.put(key.into(), "us".into()).await.unwrap();
        }
        (fake, leases.held()[0])
    }

    fn restart(fake: &Fake, name: &'static str, ttl: Duration) -> Arc<Leases> {
        let leases = Leases::new(Arc::new(fake.clone()), ttl);
        leases.inherit_from("name".into(), name.into());
        leases
    }

    /// Keys that were not written again expired with the old lease in cilium/cilium#8190.
    #[tokio::test(start_paused = true)]
    async fn keys_of_the_last_run_stay_if_they_are_claimed_and_else_for_a_leases_time() {
        let (fake, old) = after_a_run().await;
        fake.advance(KEY_LEASE_TTL - Duration::from_secs(1));
        let leases = restart(&fake, "us", KEY_LEASE_TTL);
        fake.set_unavailable(true);
        assert!(leases.inherit().await.is_err());
        fake.set_unavailable(false);
        assert_eq!(leases.lease_for(&"name".into()).await.unwrap(), old);
        assert_eq!(leases.claim(&"kept".into()), Some(old));
        fake.put("moved".into(), "them".into(), None).await.unwrap();
        let mut keeper = std::pin::pin!(Arc::clone(&leases).keep_alive());
        let mut keys_after = async |minutes| {
            for _ in 0..minutes {
                let _ = tokio::time::timeout(Duration::from_secs(60), &mut keeper).await;
                fake.advance(Duration::from_secs(60));
            }
            fake.range(Range::prefix("")).await.unwrap().kvs.into_iter().map(|kv| kv.key).collect::<Vec<_>>()
        };
        assert_eq!(keys_after(14).await, ["gone", "kept", "moved", "name"]);
        assert_eq!(keys_after(2).await, ["kept", "moved", "name"]);
        assert_eq!(keys_after(60).await, ["kept", "moved", "name"]);
    }

    #[tokio::test]
    async fn the_lease_of_another_machine_or_with_another_time_is_left_to_expire() {
        for (name, ttl) in [("them", KEY_LEASE_TTL), ("us", KEY_LEASE_TTL / 2)] {
            let (fake, old) = after_a_run().await;
            fake.advance(KEY_LEASE_TTL / 2);
            assert_ne!(restart(&fake, name, ttl).lease_for(&"name".into()).await.unwrap(), old);
            assert_eq!(fake.lease_time_left(old).await.unwrap(), KEY_LEASE_TTL / 2);
        }
    }

    #[tokio::test]
    async fn only_claimed_keys_are_reported_when_the_lease_is_lost() {
        let (fake, old) = after_a_run().await;
        let leases = restart(&fake, "us", KEY_LEASE_TTL);
        let mut lost = leases.lost_keys("");
        leases.lease_for(&"kept".into()).await.unwrap();
        leases.handle_lease_not_found(old);
        assert_eq!(lost.try_recv().unwrap(), "kept");
        assert!(lost.try_recv().is_err() && !leases.is_inherited(b"gone"));
    }
}

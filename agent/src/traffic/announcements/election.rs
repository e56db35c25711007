//! Decides which node announces an address: the one that has created its key in the store.
//!
//! While the store does not answer, a node keeps what it has, also through a restart. If only this node is cut off from the
//! store, two nodes answer for a while, and both serve the address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvstore::{Backend, Compare, Error, KeyValue, Leases, Op, Txn, list};
use model::{Node, NodeName};

/// A round that takes longer goes on next time.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Election {
    store: Arc<dyn Backend>,
    leases: Arc<Leases>,
    prefix: String,
    node: NodeName,
    /// The addresses of this node.
    pub(super) held: BTreeSet<IpAddr>,
}

impl Election {
    pub(crate) fn new(store: Arc<dyn Backend>, leases: Arc<Leases>, own: &Node) -> Self {
        Self {
            store,
            leases,
            prefix: wire::own::announcers_prefix(&own.cluster),
            node: own.name.clone(),
            held: BTreeSet::new(),
        }
    }

    /// Claims the eligible addresses that nobody has, and gives up all others.
    pub(super) async fn round(&mut self, eligible: &BTreeSet<IpAddr>) {
        if !(eligible.is_empty() && self.held.is_empty())
            && let Ok(Err(error)) = tokio::time::timeout(TIMEOUT, self.claim(eligible)).await
        {
            tracing::debug!(error = error.full(), "cannot claim addresses to announce");
        }
    }

    async fn claim(&mut self, eligible: &BTreeSet<IpAddr>) -> Result<(), Error> {
        let keys = list(&*self.store, self.prefix.clone(), 0).await?.kvs;
        let keys: BTreeMap<IpAddr, KeyValue> =
            keys.into_iter().filter_map(|kv| Some((address(kv.key.get(self.prefix.len()..)?)?, kv))).collect();
        for ip in &(eligible | &self.held) | &keys.keys().copied().collect() {
            match self.claim_one(ip, keys.get(&ip), eligible.contains(&ip)).await? {
                true => self.held.insert(ip),
                false => self.held.remove(&ip),
            };
        }
        Ok(())
    }

    async fn claim_one(&self, ip: IpAddr, found: Option<&KeyValue>, is_eligible: bool) -> Result<bool, Error> {
        let key = Bytes::from(format!("{}{ip}", self.prefix));
        let unchanged = Txn::when([Compare::ModRevision(key.clone(), found.map_or(0, |kv| kv.mod_revision))]);
        let is_ours = found.map(|kv| kv.value == self.node.as_str());
        if !is_eligible || is_ours == Some(false) {
            self.leases.release(&key);
            if is_ours == Some(true) {
                self.store.txn(unchanged.then([Op::delete(key)])).await?;
            }
            return Ok(false);
        }
        // A key of this node's last agent moves to our lease.
        let lease = self.leases.lease_for(&key).await?;
        if found.is_some_and(|kv| kv.lease == Some(lease)) {
            return Ok(true);
        }
        Ok(self.store.txn(unchanged.then([Op::put(key, self.node.to_string(), Some(lease))])).await?.succeeded)
    }
}

fn address(text: &[u8]) -> Option<IpAddr> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

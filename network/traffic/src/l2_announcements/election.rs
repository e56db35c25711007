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

use crate::alarm::Notice;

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
    pub(super) async fn round(&mut self, eligible: &BTreeSet<IpAddr>) -> Result<(), Notice> {
        if eligible.is_empty() && self.held.is_empty() {
            return Ok(());
        }
        let why = match tokio::time::timeout(TIMEOUT, self.claim(eligible)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.full(),
            Err(_) => format!("the store does not answer within {TIMEOUT:?}"),
        };
        Err(Notice(format!("cannot claim addresses to announce, so none moves to this node: {why}")))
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

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_without_its_store_keeps_what_it_has_and_says_so() {
        let fake = Arc::new(Fake::new());
        let leases = Leases::new(Arc::clone(&fake) as _, Duration::from_secs(60));
        let (store, node) = (Arc::clone(&fake) as _, "n1".parse().unwrap());
        let mut election = Election { store, leases, prefix: "l2/".to_owned(), node, held: BTreeSet::new() };
        let [first, second]: [IpAddr; 2] = [[192, 0, 2, 1], [192, 0, 2, 2]].map(Into::into);
        election.round(&[first].into()).await.unwrap();
        fake.set_unavailable(true);
        let notice = election.round(&[first, second].into()).await.unwrap_err();
        assert!(notice.0.starts_with("cannot claim addresses"), "{notice}");
        assert_eq!(election.held, [first].into());
    }
}

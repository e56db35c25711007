//! Decides which node announces an address: the one that has created its key in the store.
//!
//! While the store does not answer, a node keeps what it has, also through a restart. If only this node is cut off from the
//! store, two nodes answer for a while, and both serve the address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvstore::{Backend, Compare, Error, Following, KeyValue, Leases, Op, Txn, list};
use model::{ClusterName, NodeName};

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
    /// The addresses that some node had in the last round.
    pub(super) claimed: BTreeSet<IpAddr>,
    /// The eligible addresses of the last round that succeeded; `None` if a key has changed since.
    settled: Option<BTreeSet<IpAddr>>,
    /// The watch of the keys, while this node takes part.
    keys: Option<Following>,
}

impl Election {
    pub(crate) fn new(store: Arc<dyn Backend>, leases: Arc<Leases>, cluster: &ClusterName, node: NodeName) -> Self {
        let prefix = wire::own::announcers_prefix(cluster);
        Self { store, leases, prefix, node, held: BTreeSet::new(), claimed: BTreeSet::new(), settled: None, keys: None }
    }

    /// Waits between two rounds, and notes whether a key has changed.
    pub(super) async fn pause(&mut self, time: Duration) {
        let mut over = std::pin::pin!(runtime::sleep(time));
        let Some(keys) = &mut self.keys else { return over.await };
        loop {
            tokio::select! {
                () = &mut over => return,
                _ = keys.next() => self.settled = None,
            }
        }
    }

    /// Claims the eligible addresses that nobody has, and gives up all others. Asks the store only after a change, and
    /// only if the node takes part or `observes`.
    pub(super) async fn round(&mut self, eligible: &BTreeSet<IpAddr>, observes: bool) -> Result<(), Notice> {
        if !observes && eligible.is_empty() && self.held.is_empty() {
            (self.settled, self.keys) = (None, None);
            return Ok(());
        }
        if self.settled.as_ref() == Some(eligible) {
            return Ok(());
        }
        self.settled = None;
        self.keys.get_or_insert_with(|| Following::new(Arc::clone(&self.store), self.prefix.clone()));
        let why = match tokio::time::timeout(TIMEOUT, self.claim(eligible)).await {
            Ok(Ok(())) => {
                self.settled = Some(eligible.clone());
                return Ok(());
            }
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
        self.claimed = &self.held | &keys.into_keys().collect();
        Ok(())
    }

    async fn claim_one(&mut self, ip: IpAddr, found: Option<&KeyValue>, is_eligible: bool) -> Result<bool, Error> {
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

    fn election(fake: &Arc<Fake>, node: &str) -> Election {
        let leases = Leases::new(Arc::clone(fake) as _, Duration::from_secs(600));
        Election::new(Arc::clone(fake) as _, leases, &"east".parse().unwrap(), node.parse().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_node_asks_nothing_until_the_address_is_free() {
        let fake = Arc::new(Fake::new());
        let (mut holder, mut other) = (election(&fake, "n1"), election(&fake, "n2"));
        let eligible = [IpAddr::from([192, 0, 2, 1])].into();
        holder.round(&eligible, false).await.unwrap();
        let mut rounds = async |count| {
            for _ in 0..count {
                other.pause(Duration::from_secs(2)).await;
                other.round(&eligible, false).await.unwrap();
            }
            (other.held.len(), fake.requests().len())
        };
        let (held, requests) = rounds(2).await;
        assert_eq!(held, 0);
        assert_eq!(rounds(10).await, (0, requests));
        holder.round(&BTreeSet::new(), false).await.unwrap();
        assert_eq!(rounds(1).await.0, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_without_its_store_keeps_what_it_has_and_says_so() {
        let fake = Arc::new(Fake::new());
        let mut election = election(&fake, "n1");
        let [first, second]: [IpAddr; 2] = [[192, 0, 2, 1], [192, 0, 2, 2]].map(Into::into);
        election.round(&[first].into(), false).await.unwrap();
        fake.set_unavailable(true);
        let notice = election.round(&[first, second].into(), false).await.unwrap_err();
        assert!(notice.0.starts_with("cannot claim addresses"), "{notice}");
        assert_eq!(election.held, [first].into());
    }
}

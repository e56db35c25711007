//! Deletes addresses from the store that an earlier run of this node's agent wrote, and whose pods are gone. Otherwise
//! a killed agent's lease would keep them for 15 minutes, and every node would send traffic there.
//!
//! A restored store lacks the keys of pods that went while it was away, and readers keep those until every node is back. So this node
//! writes each such key of its own and deletes it, which they take at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvstore::{Backend, Compare, Error, LOCK_LEASE_TTL, Op, Range, Txn};
use model::{ClusterName, IpEntry, NodeName, Prefix, Source};
use statedb::{Change, Reader, Snapshot};
use tables::{Alarm, Endpoint, Export, IpClaim};

/// Time to wait before an address counts as stale. It may just be in the course of being exported or deleted.
const GRACE: Duration = Duration::from_secs(3);

/// Time for the other readers to find a restored store, and between two attempts.
const FOR_READERS: Duration = Duration::from_secs(10);

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    /// The addresses in our store, as imported by this agent.
    pub(crate) ips: Reader<IpClaim>,
    pub(crate) endpoints: Reader<Endpoint>,
    pub(crate) exports: Reader<Export>,
    pub(crate) alarms: Reader<Alarm>,
    pub(crate) cluster: ClusterName,
    pub(crate) node: NodeName,
}

/// Deletes stale addresses. Runs until the future is dropped. Start it only after the node's name is registered.
pub(crate) async fn run(inputs: Inputs) {
    let mark = mark(&inputs.node);
    inputs.endpoints.wait_for(Snapshot::is_initialised).await;
    tokio::join!(delete_written(&inputs, &mark), delete_lacking(&inputs, &mark));
}

async fn delete_lacking(inputs: &Inputs, mark: &str) {
    let store_unknown = reflector::store_unknown_alarm::<reflector::IpDecode>(&inputs.cluster);
    loop {
        inputs.alarms.wait_for(|alarms| alarms.get(&store_unknown).is_some()).await;
        runtime::sleep(FOR_READERS).await;
        let rows = inputs.ips.snapshot();
        let is_imported = |row: &IpClaim| matches!(row.origin.source, Source::Kvstore | Source::Restored);
        let of_cluster = rows.by("cluster", inputs.cluster.as_str()).filter(|row| is_imported(row));
        let of_node = of_cluster.map(|row| &row.entry).filter(|entry| is_marked(entry.texts.metadata(), mark));
        let gone: Vec<IpEntry> = of_node.filter(|entry| !inputs.is_ours(entry.prefix)).cloned().collect();
        drop(rows);
        for entry in gone {
            if let Err(error) = inputs.write_and_delete(&entry).await {
                tracing::debug!(prefix = %entry.prefix, error = error.full(), "cannot tell other nodes of a deleted pod yet");
            }
        }
    }
}

async fn delete_written(inputs: &Inputs, mark: &str) {
    let mut changes = inputs.ips.changes();
    let mut due: BTreeMap<Prefix, Instant> = BTreeMap::new();
    loop {
        let now = runtime::now();
        for change in changes.drain() {
            let row = change.row();
            if row.origin.source != Source::Kvstore || row.origin.cluster != inputs.cluster {
                continue;
            }
            let prefix = row.entry.prefix;
            match change {
                Change::Upsert(row) if is_marked(row.entry.texts.metadata(), mark) && !inputs.is_ours(prefix) => {
                    due.insert(prefix, now + GRACE);
                }
                _ => drop(due.remove(&prefix)),
            }
        }
        for (prefix, _) in due.extract_if(.., |_, at| *at <= now).collect::<Vec<_>>() {
            if inputs.is_ours(prefix) {
                continue;
            }
            match inputs.delete(prefix, mark).await {
                Ok(true) => tracing::info!(%prefix, "removed the address of a deleted pod from the store"),
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(
                        %prefix, error = error.full(),
                        "cannot remove the address of a deleted pod from the store yet"
                    );
                    due.insert(prefix, runtime::now() + GRACE);
                }
            }
        }
        let next = due.values().min().copied();
        tokio::select! {
            () = changes.wait() => {}
            () = runtime::sleep_until(next), if next.is_some() => {}
        }
    }
}

// === impl Inputs ===

impl Inputs {
    /// Returns whether this agent exports the address, or will do so: an endpoint may still wait for its identity.
    fn is_ours(&self, prefix: Prefix) -> bool {
        let key: Arc<str> = wire::ip::key(prefix).into();
        self.exports.snapshot().get(&key).is_some()
            || self.endpoints.snapshot().iter().any(|row| row.ips().any(|ip| Prefix::host(ip) == prefix))
    }

    /// The lease takes the key away also if this process dies, and leaves one that a new pod has got meanwhile.
    async fn write_and_delete(&self, entry: &IpEntry) -> Result<(), Error> {
        let key = wire::ip::key(entry.prefix);
        let lease = self.store.lease_grant(LOCK_LEASE_TTL).await?.id;
        let is_absent = Compare::Version(key.clone().into(), 0);
        self.store.txn(Txn::when([is_absent]).then([Op::put(key, wire::ip::encode(entry), Some(lease))])).await?;
        self.store.lease_revoke(lease).await.map(drop)
    }

    /// Deletes the key only if it has not changed since it was read: the address may have moved to another node.
    async fn delete(&self, prefix: Prefix, mark: &str) -> Result<bool, Error> {
        let key = wire::ip::key(prefix);
        let Some(kv) = self.store.range(Range::key(key.clone())).await?.kvs.pop() else { return Ok(false) };
        let name = key.rsplit_once('/').map_or("", |(_, name)| name);
        let name = if prefix.is_host() { name.to_owned() } else { prefix.to_string() };
        let entry = wire::ip::decode(&key, &name, &kv.value);
        let marked = entry.is_ok_and(|entry| is_marked(entry.texts.metadata(), mark));
        if !marked {
            return Ok(false);
        }
        let as_read = Compare::ModRevision(kv.key.clone(), kv.mod_revision);
        Ok(self.store.txn(Txn::when([as_read]).then([Op::delete(kv.key)])).await?.succeeded)
    }
}

/// Returns the beginning of the metadata in the keys of this node's endpoints, up to the endpoint's number.
fn mark(node: &NodeName) -> String {
    let mut mark = wire::ip::endpoint_metadata(node, model::EndpointId(0));
    mark.truncate(mark.len() - 1);
    mark
}

fn is_marked(metadata: Option<&str>, mark: &str) -> bool {
    metadata.is_some_and(|metadata| metadata.starts_with(mark))
}

#[cfg(test)]
mod tests {
    use kvstore::Event;
    use kvstore::fake::Fake;
    use model::{IpNames, NumericIdentity};
    use statedb::table;
    use tables::Origin;

    use super::*;

    /// Pods that were deleted while their agent was down stayed among the backends for 15 minutes.
    #[tokio::test(start_paused = true)]
    async fn addresses_of_pods_that_went_while_no_agent_ran_leave_the_store_and_others_stay() {
        let fake = Fake::new();
        let ((ips, ip_rows), (exports, export_rows)) = (table(), table());
        let cluster: ClusterName = "east".parse().unwrap();
        let put = async |ip: &str, metadata: &str| {
            let mut entry = IpEntry::new(ip.parse().unwrap(), NumericIdentity::new(65_600));
            entry.texts = IpNames { metadata, namespace: "", pod_name: "", service_account: "" }.into();
            let key = wire::ip::key(entry.prefix);
            fake.put(key.clone().into(), wire::ip::encode(&entry).into(), None).await.unwrap();
            ips.upsert(IpClaim { entry, origin: Origin::new(Source::Kvstore, cluster.clone()) });
            key
        };
        let gone = put("10.1.0.2/32", "cilium-global:default:n1:7").await;
        let living = put("10.1.0.3/32", "cilium-global:default:n1:8").await;
        let other = put("10.1.0.4/32", "cilium-global:default:n10:7").await;
        let nobody = put("10.1.0.5/32", "").await;
        exports.upsert(Export { key: living.as_str().into(), value: b"".as_slice().into(), leased: true });
        let inputs = Inputs {
            store: Arc::new(fake.clone()),
            ips: ip_rows,
            endpoints: table().1,
            exports: export_rows,
            alarms: table().1,
            cluster: cluster.clone(),
            node: "n1".parse().unwrap(),
        };
        let there = async |key: &str| !fake.range(Range::key(key.to_owned())).await.unwrap().kvs.is_empty();
        tokio::select! {
            () = run(inputs) => panic!("it ended"),
            () = runtime::sleep(GRACE * 2) => {}
        }
        assert!(!there(&gone).await);
        assert!(there(&living).await && there(&other).await && there(&nobody).await);
    }

    /// Regression: after a recovery, a pod that was deleted during the outage stayed a backend until every lost host was removed.
    #[tokio::test(start_paused = true)]
    async fn readers_of_a_restored_store_hear_of_own_pods_that_are_gone() {
        let fake = Fake::new();
        let (ips, ip_rows) = table();
        let (exports, export_rows) = table();
        let (alarms, alarm_rows) = table();
        let cluster: ClusterName = "east".parse().unwrap();
        let keep = |ip: &str, metadata: &str| {
            let mut entry = IpEntry::new(ip.parse().unwrap(), NumericIdentity::new(65_600));
            entry.texts = IpNames { metadata, namespace: "", pod_name: "", service_account: "" }.into();
            let key = wire::ip::key(entry.prefix);
            ips.upsert(IpClaim { entry, origin: Origin::new(Source::Kvstore, cluster.clone()) });
            key
        };
        let gone = keep("10.1.0.2/32", "cilium-global:default:n1:7");
        let living = keep("10.1.0.3/32", "cilium-global:default:n1:8");
        keep("10.1.0.4/32", "cilium-global:default:n10:7");
        exports.upsert(Export { key: living.into(), value: b"".as_slice().into(), leased: true });
        let inputs = Inputs {
            store: Arc::new(fake.clone()),
            ips: ip_rows,
            endpoints: table().1,
            exports: export_rows,
            alarms: alarm_rows,
            cluster: cluster.clone(),
            node: "n1".parse().unwrap(),
        };
        let (mut follower, driver) = kvstore::follow(Arc::clone(&inputs.store), "cilium/".to_owned());
        let deleted_keys = async {
            let mut deleted = Vec::new();
            while let Ok(Some(events)) = tokio::time::timeout(FOR_READERS * 2, follower.next()).await {
                assert_eq!(events, [Event::ListDone], "nothing is written to a store that is known");
            }
            alarms.upsert(Alarm::new(reflector::store_unknown_alarm::<reflector::IpDecode>(&cluster), "restored"));
            runtime::sleep(FOR_READERS + GRACE).await;
            while let Ok(Some(events)) = tokio::time::timeout(GRACE, follower.next()).await {
                for event in events {
                    if let Event::Deleted { key, .. } = event {
                        deleted.push(key);
                    }
                }
            }
            deleted
        };
        tokio::select! {
            _ = async { tokio::join!(run(inputs), driver) } => panic!("it ended"),
            deleted = deleted_keys => assert_eq!(deleted, [gone]),
        }
        assert!(fake.range(Range::prefix("cilium/")).await.unwrap().kvs.is_empty());
    }
}

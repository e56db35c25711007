//! Deletes addresses from the store that an earlier run of this node's agent wrote, and whose pods are gone. Otherwise
//! a killed agent's lease would keep them for 15 minutes, and every node would send traffic there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvstore::{Backend, Compare, Error, Op, Range, Txn};
use model::{ClusterName, NodeName, Prefix, Source};
use statedb::{Change, Reader, Snapshot};
use tables::{Endpoint, Export, IpClaim};

/// Time to wait before an address counts as stale. It may just be in the course of being exported or deleted.
const GRACE: Duration = Duration::from_secs(3);

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    /// The addresses in our store, as imported by this agent.
    pub(crate) ips: Reader<IpClaim>,
    pub(crate) endpoints: Reader<Endpoint>,
    pub(crate) exports: Reader<Export>,
    pub(crate) cluster: ClusterName,
    pub(crate) node: NodeName,
}

/// Deletes stale addresses. Runs until the future is dropped. Start it only after the node's name is registered.
pub(crate) async fn run(inputs: Inputs) {
    let mark = mark(&inputs.node);
    inputs.endpoints.wait_for(Snapshot::is_initialised).await;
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
                Change::Upsert(row) if is_marked(row.entry.texts.metadata(), &mark) && !inputs.is_ours(prefix) => {
                    due.insert(prefix, now + GRACE);
                }
                _ => drop(due.remove(&prefix)),
            }
        }
        for (prefix, _) in due.extract_if(.., |_, at| *at <= now).collect::<Vec<_>>() {
            if inputs.is_ours(prefix) {
                continue;
            }
            match inputs.delete(prefix, &mark).await {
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
    use kvstore::fake::Fake;
    use model::{IpEntry, IpNames, NumericIdentity};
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
}

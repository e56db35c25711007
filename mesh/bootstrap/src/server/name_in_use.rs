//! Refuses a host whose name another machine is registered with. It would get that machine's certificate and pod ranges.

use std::net::IpAddr;
use std::sync::Arc;

use hyper::StatusCode;
use kvstore::{Backend, Range};
use model::{ClusterName, NodeName};
use wire::own;

use super::failover;

/// The registrations of a cluster's nodes.
pub(super) struct Names {
    pub(super) store: Arc<dyn Backend>,
    pub(super) cluster: ClusterName,
}

impl Names {
    /// A host at the registered address is the same machine, perhaps installed anew. Agents judge by the same rule.
    pub(super) async fn check(&self, node: &NodeName, address: IpAddr) -> Result<(), (StatusCode, String)> {
        let key = own::node_key(&self.cluster, node);
        let read = failover::retry(|| async { Ok(self.store.range(Range::key(key.clone())).await?) });
        let mut found = read.await.map_err(|error| {
            let unknown = format!("the cluster's store does not say whether the name {node} is free: {error:#}");
            (StatusCode::SERVICE_UNAVAILABLE, unknown)
        })?;
        let holder = found.kvs.pop().filter(|kv| kv.lease.is_some()).and_then(|kv| own::decode_registration(&kv.value));
        let Some(holder) = holder.filter(|holder| !holder.addresses.contains(&address)) else { return Ok(()) };
        let addresses: Vec<String> = holder.addresses.iter().map(ToString::to_string).collect();
        let refusal = format!(
            "the name {node} is in use by the host at {}: give this one another host name, or a node-name in agent.yaml; if \
             that host is gone, run `causeway node remove {node}` on a host of the cluster",
            addresses.join(", ")
        );
        Err((StatusCode::CONFLICT, refusal))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvstore::fake::Fake;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_host_may_ask_while_the_store_fails_over() {
        let store = Fake::new();
        let names = Names { store: Arc::new(store.clone()), cluster: "alpha".parse().unwrap() };
        let node = NodeName::try_new("a4").unwrap();
        store.set_unavailable(true);
        let election = async {
            runtime::sleep(Duration::from_secs(5)).await;
            store.set_unavailable(false);
        };
        let (answer, ()) = tokio::join!(names.check(&node, [192, 0, 2, 4].into()), election);
        assert_eq!(answer, Ok(()));
    }
}

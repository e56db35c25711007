//! Refuses a host whose name another machine is registered with. It would get that machine's certificate and pod ranges.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use kvstore::{Backend, Range};
use model::{ClusterName, NodeName};
use wire::own;

/// How long the store has to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The registrations of a cluster's nodes.
pub(super) struct Names {
    pub(super) store: Arc<dyn Backend>,
    pub(super) cluster: ClusterName,
}

impl Names {
    /// A host at the registered address is the same machine, perhaps installed anew. Agents judge by the same rule.
    pub(super) async fn check(&self, node: &NodeName, address: IpAddr) -> Result<(), (StatusCode, String)> {
        let unknown = |why: String| {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("the cluster's store does not say whether the name {node} is free: {why}"),
            )
        };
        let read =
            tokio::time::timeout(TIMEOUT, self.store.range(Range::key(own::node_key(&self.cluster, node)))).await;
        let mut found = read.map_err(|late| unknown(late.to_string()))?.map_err(|error| unknown(error.full()))?;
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

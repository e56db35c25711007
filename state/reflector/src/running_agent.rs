//! Finds out through the store whether the agent of a node runs. Its lease does not tell: it outlives the agent by
//! 15 minutes.

use std::time::Duration;

use kvstore::{Backend, Compare, Error, Op, Range, Txn};
use model::{ClusterName, NodeName};

/// How long an agent has to show that it runs. It repairs its key within a second, unless its machine is overloaded.
pub const AGENT_ANSWERS_WITHIN: Duration = Duration::from_secs(8);

/// Time between two reads of the key.
const LOOK: Duration = Duration::from_millis(250);

/// Appends a space to the node's JSON. That means nothing to readers, but a running agent writes its own value again, and
/// shows the notice `kvstore/foreign-writes`.
///
/// # Errors
///
/// When the store does not answer.
pub async fn is_agent_running(
    store: &dyn Backend,
    cluster: &ClusterName,
    node: &NodeName,
    within: Duration,
) -> Result<bool, Error> {
    let key = wire::node::key(cluster, node);
    let Some(kv) = store.range(Range::key(key.clone())).await?.kvs.pop() else { return Ok(false) };
    let changed = [kv.value.trim_ascii_end(), b" "].concat();
    let put = Op::put(key.clone(), changed.clone(), kv.lease);
    store.txn(Txn::when([Compare::ModRevision(kv.key, kv.mod_revision)]).then([put])).await?;
    for _ in 0..within.as_millis() / LOOK.as_millis() {
        runtime::sleep(LOOK).await;
        if store.range(Range::key(key.clone())).await?.kvs.pop().is_some_and(|kv| kv.value != changed) {
            return Ok(true);
        }
    }
    Ok(false)
}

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
    let put = Op::put(key.clone(), changed, kv.lease);
    store.txn(Txn::when([Compare::ModRevision(kv.key, kv.mod_revision)]).then([put])).await?;
    for _ in 0..within.as_millis() / LOOK.as_millis() {
        runtime::sleep(LOOK).await;
        if store.range(Range::key(key.clone())).await?.kvs.pop().is_some_and(|kv| is_of_agent(&kv.value)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Others change the key too: those who ask as we do, and `causeway node remove`.
fn is_of_agent(value: &[u8]) -> bool {
    !value.ends_with(b" ") && !wire::node::is_removed(value)
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    /// Regression: the removal of a dead node counted as its answer, and the node that had its range disconnected all pods.
    #[tokio::test(start_paused = true)]
    async fn only_the_agent_answers() {
        const OWN: &[u8] = br#"{"Name":"n1"}"#;
        let (cluster, node) = ("east".parse().unwrap(), "n1".parse().unwrap());
        let key = wire::node::key(&cluster, &node);
        for (written, is_running) in [(OWN.to_vec(), true), (wire::node::mark_removed(OWN).unwrap(), false)] {
            let fake = Fake::new();
            fake.put(key.clone().into(), OWN.into(), None).await.unwrap();
            let write = async {
                runtime::sleep(LOOK).await;
                fake.put(key.clone().into(), written.into(), None).await.unwrap();
            };
            let (answer, ()) = tokio::join!(is_agent_running(&fake, &cluster, &node, AGENT_ANSWERS_WITHIN), write);
            assert_eq!(answer.unwrap(), is_running);
        }
    }
}

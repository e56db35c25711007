//! Reads the options that all nodes of the cluster share.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use kvstore::{Backend, Range};
use model::{ClusterName, ClusterOptions};

/// The cluster's options. `agent` has those of this host's agent, which count where no operator has kept any.
///
/// # Errors
///
/// When the store does not answer, or its value is damaged.
pub async fn cluster_options(
    store: &dyn Backend,
    cluster: &ClusterName,
    agent: &BTreeMap<String, String>,
) -> Result<ClusterOptions> {
    let key = wire::own::options_key(cluster);
    let own = ClusterOptions::of_agent(agent);
    let mut read = store.range(Range::key(key.clone())).await.context("read the cluster's options")?;
    let Some(kv) = read.kvs.pop() else { return Ok(own) };
    let kept: ClusterOptions = String::from_utf8_lossy(&kv.value).parse().with_context(|| format!("delete {key}"))?;
    Ok(kept.with_encryption_of(&own).with_exceptions_of(&own))
}

//! Tests the connection to the other cluster before this cluster is connected to it.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bootstrap::Layout;
use clustermesh::SharedRemote;
use kvstore::{Backend, Etcd, EtcdConfig, Range};
use model::{ClusterId, ClusterName};
use tokio::time::{Instant, timeout as within};

use super::ANSWERS;

/// Interval between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Connects to the other cluster as the agents will. Its files are temporary.
pub(in super::super) async fn test_connection(
    layout: &Layout,
    shared: &SharedRemote,
    name: &ClusterName,
    id: ClusterId,
) -> Result<()> {
    let folder = layout.pki().join(format!(".trial-{}", std::process::id()));
    let asked = async {
        shared.install(&folder, name).with_context(|| format!("write to {}", folder.display()))?;
        answers(&kvstore::load_config(&folder.join(name.as_str()))?, name, id).await
    };
    let asked = asked.await;
    fs::remove_dir_all(&folder).ok();
    let endpoints = shared.endpoints.join(", ");
    asked.with_context(|| {
        format!("nothing was changed: cannot read cluster {name} at {endpoints} (--no-check connects anyway)")
    })
}

/// Reads the name and ID of the other cluster.
async fn answers(config: &EtcdConfig, name: &ClusterName, expected: ClusterId) -> Result<()> {
    let etcd = Etcd::connect(config, false)?;
    let key = wire::cluster_config::key(name);
    let end = Instant::now() + ANSWERS;
    loop {
        let why = match within(ANSWERS, etcd.range(Range::key(key.clone()))).await {
            Ok(Ok(answer)) => match answer.kvs.first() {
                Some(found) => {
                    let id = wire::cluster_config::decode(&key, &found.value)?.id;
                    ensure!(id == expected, "it has cluster-id {id}, and the file says {expected}");
                    return Ok(());
                }
                None => anyhow!("its configuration is missing: is its operator running?"),
            },
            Ok(Err(error)) => anyhow!(error.full()),
            Err(_) => anyhow!("it does not answer within {ANSWERS:?}"),
        };
        if Instant::now() + PAUSE > end {
            return Err(why);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

//! Tests the connection to the other cluster before this cluster is connected to it.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bootstrap::Layout;
use clustermesh::SharedRemote;
use kvstore::{Backend, Etcd, EtcdConfig, Range};
use tokio::time::{Instant, timeout as within};

use super::super::access_file::Remote;
use super::ANSWERS;

/// Interval between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Connects to the other cluster as the agents will. Its files are temporary.
pub(super) async fn test_connection(layout: &Layout, shared: &SharedRemote, remote: &Remote) -> Result<()> {
    let folder = layout.pki().join(format!(".trial-{}", std::process::id()));
    let asked = async {
        shared.install(&folder, &remote.name).with_context(|| format!("write to {}", folder.display()))?;
        answers(&kvstore::load_config(&folder.join(remote.name.as_str()))?, remote).await
    };
    let asked = asked.await;
    fs::remove_dir_all(&folder).ok();
    asked
}

/// Reads the name and ID of the other cluster.
async fn answers(config: &EtcdConfig, remote: &Remote) -> Result<()> {
    let etcd = Etcd::connect(config, false)?;
    let key = wire::cluster_config::key(&remote.name);
    let end = Instant::now() + ANSWERS;
    loop {
        let why = match within(ANSWERS, etcd.range(Range::key(key.clone()))).await {
            Ok(Ok(answer)) => match answer.kvs.first() {
                Some(found) => {
                    let id = wire::cluster_config::decode(&key, &found.value)?.id;
                    ensure!(id == remote.id, "it has cluster-id {id}, and the file says {}", remote.id);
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

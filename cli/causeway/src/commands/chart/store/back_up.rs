//! `causeway chart back-up-store`: adds a snapshot of the store to a directory, for the chart's CronJob.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::{Context, Result};
use cli_support::output::print;
use kvstore_server::BackupDir;

/// Each new client chooses a member at random, which may be cut off from the others.
const ATTEMPTS: usize = 16;

#[derive(clap::Args)]
pub(crate) struct BackUp {
    /// Client file of the store, for its user root
    #[arg(long, value_name = "FILE")]
    store: PathBuf,
    /// Directory of the snapshots
    #[arg(long)]
    dir: PathBuf,
    /// Number of snapshots to keep
    #[arg(long)]
    keep: NonZeroUsize,
}

impl BackUp {
    pub(crate) async fn run(self) -> Result<()> {
        let dir = BackupDir { path: self.dir, keep: self.keep.get() };
        let failed = || format!("write to {}", dir.path.display());
        dir.prepare().with_context(failed)?;
        let mut file = dir.begin().with_context(failed)?;
        let client = client_with_leader(&kvstore::load_config(&self.store)?).await?;
        kvstore_commands::receive_snapshot(client, &mut file).await?;
        let path = tokio::task::block_in_place(|| dir.finish(file)).with_context(failed)?;
        print(&format!("saved {}\n", path.display()))
    }
}

async fn client_with_leader(config: &kvstore::EtcdConfig) -> Result<etcd_client::Client> {
    for _ in 1..ATTEMPTS {
        let mut client = kvstore::etcd_client(config).await?;
        if !kvstore_commands::lacks_leader(&mut client).await {
            return Ok(client);
        }
    }
    Ok(kvstore::etcd_client(config).await?)
}

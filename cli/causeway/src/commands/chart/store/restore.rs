//! `causeway chart restore-store`: takes a snapshot from standard input, and has the placer found the store anew with it.
//!
//! It runs in the pod of a member, for `causeway kvstore snapshot restore --context`. The running store is not touched before the
//! snapshot is whole on this node's disk.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bootstrap::files;
use k8s::Connection;
use kvstore_server::private_file::PrivateFile;
use kvstore_server::snapshot;
use model::ClusterName;
use wire::own::Reservation;

use super::record::{Record, Role, Snapshot};
use crate::commands::chart::Object;
use crate::commands::cluster_snapshot::{check_origin, stale_state};

/// The time between two looks at the record.
const EVERY: Duration = Duration::from_millis(500);
/// For the placer's answer, and for the start of a large store.
const PATIENCE: Duration = Duration::from_secs(300);
/// Others may change the record between a read and a write.
const ATTEMPTS: usize = 5;

#[derive(clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    record: Object,
    /// Name of this node
    #[arg(long, env = "K8S_NODE_NAME")]
    node_name: String,
    /// Data directory of the store
    #[arg(long, default_value = "/var/lib/causeway-store/data")]
    data_dir: PathBuf,
    /// Length of the snapshot; not every API server passes on the end of the input
    #[arg(long)]
    bytes: u64,
    /// Refuse a snapshot of a cluster with another name
    #[arg(long)]
    cluster_name: Option<ClusterName>,
}

/// Where a restored snapshot waits.
pub(super) fn staged(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("restored")
}

impl Restore {
    pub(crate) async fn run(self) -> Result<()> {
        let connection = Connection::open(&self.record.api_server).await?;
        tokio::task::block_in_place(|| self.stage()).context("nothing is changed")?;
        let mut offered = self.offer(&connection).await;
        for _ in 1..ATTEMPTS {
            if offered.is_err() {
                offered = self.offer(&connection).await;
            }
        }
        let instance = offered.context("nothing is changed")?;
        let Ok(started) = tokio::time::timeout(PATIENCE, self.wait_for_start(&connection, &instance)).await else {
            bail!(
                "the snapshot is accepted, but the store has not started from it yet: see the log of causeway-store-placer"
            );
        };
        started
    }

    /// The directory gets its name at one stroke, since an earlier snapshot may have been accepted.
    fn stage(&self) -> Result<()> {
        let (target, unfinished) = (staged(&self.data_dir), self.data_dir.with_extension("restoring"));
        let mut input = io::stdin().take(self.bytes);
        let mut receive = || {
            let mut file = PrivateFile::create_beside(&target).context("create a file for the snapshot")?;
            let received = io::copy(&mut input, &mut file).context("receive the snapshot")?;
            anyhow::Ok((file, received))
        };
        // The sender hears of an error only after it has sent all.
        let (file, received) = receive().inspect_err(|_| drop(io::copy(&mut input, &mut io::sink())))?;
        ensure!(received == self.bytes, "only {received} of {} bytes have arrived", self.bytes);
        self.cluster_name.iter().try_for_each(|own| check_origin(file.path(), own))?;
        files::remove(&unfinished)?;
        let to = snapshot::Restore {
            data_dir: unfinished.clone(),
            changes: stale_state(file.path(), self.cluster_name.as_ref(), Reservation::new())?,
            ..Default::default()
        };
        snapshot::restore(file.path(), &to)?;
        files::remove(&target)?;
        std::fs::rename(&unfinished, &target).with_context(|| format!("create {}", target.display()))
    }

    /// Returns the instance of the member that the snapshot replaces.
    async fn offer(&self, connection: &Connection) -> Result<String> {
        let record = self.read(connection).await?;
        let mut members = record.members.clone();
        let own = members.get_mut(&self.node_name).context("this node has no member: run the command again")?;
        own.snapshot = Some(Snapshot::Staged);
        let instance = own.instance.clone();
        record.write(connection, &members).await.map(|()| instance)
    }

    async fn wait_for_start(&self, connection: &Connection, replaced: &str) -> Result<()> {
        loop {
            runtime::sleep(EVERY).await;
            let Ok(record) = self.read(connection).await else { continue };
            match record.members.get(&self.node_name).map(|own| (own.snapshot, own.instance == replaced, own.role)) {
                Some((Some(Snapshot::Accepted), false, Some(Role::Voter))) => return Ok(()),
                Some((Some(Snapshot::Staged | Snapshot::Accepted), ..)) => {}
                _ => bail!("the placer has replaced this node's member before it started: run the command again"),
            }
        }
    }

    async fn read(&self, connection: &Connection) -> Result<Record> {
        Record::read(connection, &self.record.namespace, &self.record.name).await
    }
}

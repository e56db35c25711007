//! Makes a store that was set up for several members one that 0.2.0 can run. That knows neither their options nor their log.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bootstrap::{Layout, Started, files};

use super::marked_lines::MarkedFile;
use super::store_files::data_dir;

const UNIT: &str = "causeway-store";

/// The folder for the former data. It lies in the store's directory, which may be a mount point.
const ASIDE: &str = "before-downgrade";
/// What a store keeps in its directory.
const PARTS: [&str; 3] = ["wal", "checkpoints", "cluster-token"];

pub(super) struct Plan {
    data: PathBuf,
}

impl Plan {
    pub(super) async fn read(layout: &Layout) -> Result<Self> {
        let members =
            bootstrap::count_members(layout).await.context("nothing is changed: count the store's members")?;
        ensure!(
            members.all == 1,
            "nothing is changed: the store has {} members, and 0.2.0 knows only one. Keep one server: on each other, move the \
             pods away, run `causeway leave`, and `causeway join` without --server",
            members.all
        );
        let data = data_dir(layout)?;
        ensure!(
            data.join("wal").is_dir(),
            "nothing is changed: store.yaml names {}, but no store is there",
            data.display()
        );
        let aside = data.join(ASIDE);
        ensure!(!aside.exists(), "nothing is changed: move {} away, which an earlier run has left", aside.display());
        Ok(Self { data })
    }

    pub(super) fn loss(&self) -> String {
        format!(
            "The store starts again from a snapshot, so what is applied during these seconds is lost. Its present data stays in {}",
            self.data.join(ASIDE).display()
        )
    }

    /// The store runs on until its new data is complete. It starts again with these `options`.
    pub(super) async fn carry_out(&self, layout: &Layout, options: &MarkedFile) -> Result<()> {
        let scratch = tempfile::tempdir_in(&self.data).context("make room for a snapshot")?;
        let snapshot = scratch.path().join("snapshot");
        let restored = scratch.path().join("data");
        let admin = format!("etcd.config={}", layout.store_admin().display());
        snapshots(&admin, &["save".as_ref(), snapshot.as_ref()]).await?;
        snapshots(&admin, &["restore".as_ref(), snapshot.as_ref(), "--data-dir".as_ref(), restored.as_ref()]).await?;
        tokio::task::block_in_place(|| {
            bootstrap::disable(UNIT)?;
            let written = self.swap(&restored).and_then(|()| options.write());
            if bootstrap::enable(&[UNIT])? == Started::NotInstalled {
                eprintln!("restart the store by hand");
            }
            written
        })
    }

    fn swap(&self, restored: &Path) -> Result<()> {
        let aside = self.data.join(ASIDE);
        files::folder(&aside)?;
        move_parts(&self.data, &aside)?;
        move_parts(restored, &self.data)
    }
}

fn move_parts(from: &Path, to: &Path) -> Result<()> {
    for part in PARTS.into_iter().filter(|part| from.join(part).exists()) {
        let moved = fs::rename(from.join(part), to.join(part));
        moved.with_context(|| format!("move {part} from {} to {}", from.display(), to.display()))?;
    }
    Ok(())
}

/// Runs `causeway kvstore snapshot`.
async fn snapshots(store: &str, words: &[&OsStr]) -> Result<()> {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    let output = command.env("CAUSEWAY_KVSTORE_OPT", store).args(["kvstore", "snapshot"]).args(words).output().await?;
    ensure!(output.status.success(), "the store is as it was: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

//! Makes a store that was set up for several members one that 0.2.0 can run. That knows neither their options nor their log.

use std::ffi::OsStr;

use anyhow::{Context, Result, ensure};
use bootstrap::{Layout, Started, files};

use super::options_file::{self, SET_ASIDE};

const UNIT: &str = "causeway-store";

/// The keys that `causeway token --server` and `join --server` add to `store.yaml`.
const FOR_PEERS: [&str; 6] = [
    "initial-cluster-state",
    "initial-cluster",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "max-learners",
    "peer-transport-security",
];

pub(super) struct Plan {
    /// The new text of `store.yaml`.
    options: String,
}

impl Plan {
    /// `None` if this host has no store, or one that 0.2.0 can run as it is.
    pub(super) async fn read(layout: &Layout) -> Result<Option<Self>> {
        let Some(text) = files::read(&layout.store())? else { return Ok(None) };
        let options = options_file::commented_out(&text, |key| FOR_PEERS.contains(&key));
        if options.lines().eq(text.lines()) {
            return Ok(None);
        }
        let (voters, learners) =
            bootstrap::count_members(layout).await.context("nothing is changed: count the store's members")?;
        ensure!(
            voters + learners == 1,
            "nothing is changed: the store has {} members, and 0.2.0 knows only one. Keep one server: on each other, run \
             `causeway leave`, and `causeway join` without --server",
            voters + learners
        );
        let aside = layout.store_data.with_added_extension(SET_ASIDE);
        ensure!(!aside.exists(), "nothing is changed: move {} away, which an earlier run has left", aside.display());
        Ok(Some(Self { options }))
    }

    pub(super) fn loss(layout: &Layout) -> String {
        format!(
            "The store starts again from a snapshot, so what is applied during these seconds is lost. Its present data stays in {}",
            layout.store_data.with_added_extension(SET_ASIDE).display()
        )
    }

    /// The store runs on until its new data is complete.
    pub(super) async fn carry_out(&self, layout: &Layout) -> Result<()> {
        let data = &layout.store_data;
        let scratch = tempfile::tempdir_in(data.parent().unwrap_or(data)).context("make room for a snapshot")?;
        let snapshot = scratch.path().join("snapshot");
        let restored = scratch.path().join("data");
        let admin = format!("etcd.config={}", layout.store_admin().display());
        snapshots(&admin, &["save".as_ref(), snapshot.as_ref()]).await?;
        snapshots(&admin, &["restore".as_ref(), snapshot.as_ref(), "--data-dir".as_ref(), restored.as_ref()]).await?;
        tokio::task::block_in_place(|| {
            bootstrap::disable(UNIT)?;
            let aside = data.with_added_extension(SET_ASIDE);
            let swapped = std::fs::rename(data, &aside).and_then(|()| std::fs::rename(&restored, data));
            let swapped = swapped.with_context(|| format!("move {} to {}", data.display(), aside.display()));
            let written = swapped.and_then(|()| options_file::replace(&layout.store(), &self.options));
            if bootstrap::enable(&[UNIT])? == Started::NotInstalled {
                eprintln!("restart the store by hand");
            }
            written
        })
    }
}

/// Runs `causeway kvstore snapshot`.
async fn snapshots(store: &str, words: &[&OsStr]) -> Result<()> {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    let output = command.env("CAUSEWAY_KVSTORE_OPT", store).args(["kvstore", "snapshot"]).args(words).output().await?;
    ensure!(output.status.success(), "the store is as it was: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

//! `causeway kvstore snapshot`: saves, checks and restores snapshots. It also works with stores and files of etcd.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use cli_support::output::print;
use kvstore_server::private_file::PrivateFile;
use kvstore_server::snapshot::{Restore, Summary, restore, summary};

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Save a snapshot of a running store, and check it; etcdutl can restore the file, too
    Save {
        /// Snapshot file
        file: PathBuf,
    },
    /// Check a snapshot file of this store or of etcd, and print its revision, keys and size
    Status {
        /// Snapshot file
        file: PathBuf,
    },
    /// Create a data directory for a new cluster from a snapshot file of this store or of etcd
    Restore {
        /// Snapshot file
        file: PathBuf,
        /// Data directory to create; it must be empty or not exist
        #[arg(long)]
        data_dir: PathBuf,
        /// Token from which the cluster ID is computed; by default the ID is random
        #[arg(long)]
        initial_cluster_token: Option<String>,
        /// Peer URLs in the member list
        #[arg(long, value_delimiter = ',', default_value = "http://localhost:2380")]
        initial_advertise_peer_urls: Vec<String>,
        /// Increase the revision by this number, so that clients never see a revision twice
        #[arg(long, default_value_t = 0)]
        bump_revision: i64,
        /// Mark earlier revisions as compacted, so that clients with old watches list all keys again
        #[arg(long, requires = "bump_revision")]
        mark_compacted: bool,
        /// Accept a file without a checksum, such as the database in etcd's data directory
        #[arg(long)]
        skip_hash_check: bool,
    },
}

/// Saves the snapshot that the store sends, and deletes it if it is incomplete. It contains all keys and password
/// hashes.
pub(crate) async fn save(mut client: etcd_client::Client, file: PathBuf) -> Result<ExitCode> {
    let mut to = PrivateFile::create_beside(&file).with_context(|| format!("write beside {}", file.display()))?;
    let mut stream = client.snapshot().await.context("ask for a snapshot")?;
    while let Some(piece) = stream.message().await.context("receive the snapshot")? {
        to.write_all(piece.blob()).with_context(|| format!("write {}", to.path().display()))?;
    }
    let checked = tokio::task::spawn_blocking(move || {
        let checked = summary(to.path()).context("check what was received")?;
        to.keep(&file).with_context(|| format!("put the snapshot in its place, {}", file.display()))?;
        anyhow::Ok(format!("saved {}\n{}", file.display(), shown(&checked)))
    });
    print(&checked.await??)?;
    Ok(ExitCode::SUCCESS)
}

/// Runs the commands that need no running store.
pub(crate) fn offline(command: Command) -> Result<ExitCode> {
    let done = match command {
        Command::Save { .. } => bail!("saving a snapshot needs a running store"),
        Command::Status { file } => summary(&file)?,
        Command::Restore {
            file,
            data_dir,
            initial_cluster_token,
            initial_advertise_peer_urls,
            bump_revision,
            mark_compacted,
            skip_hash_check,
        } => {
            ensure!(bump_revision >= 0, "--bump-revision {bump_revision} would decrease the revision: give 0 or more");
            let to = Restore {
                data_dir,
                initial_cluster_token,
                initial_advertise_peer_urls,
                bump_revision,
                mark_compacted,
                skip_hash_check,
                former_clusters: Vec::new(),
            };
            let done = restore(&file, &to)?;
            print(&format!("restored into {}\n", to.data_dir.display()))?;
            done
        }
    };
    print(&shown(&done))?;
    Ok(ExitCode::SUCCESS)
}

fn shown(summary: &Summary) -> String {
    let Summary { hash, revision, total_keys, total_bytes, cluster_id } = summary;
    let cluster = cluster_id.map_or_else(String::new, |id| format!(", cluster {id:x}"));
    format!("hash {hash:x}, revision {revision}, {total_keys} keys, {total_bytes} bytes{cluster}\n")
}

//! `causeway kvstore snapshot`: saves, checks and restores snapshots. It also works with stores and files of etcd.

mod kubernetes;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use cli_support::kubernetes::Options as Kubernetes;
use cli_support::output::print;
use kvstore_server::FormerMembers;
use kvstore_server::private_file::PrivateFile;
use kvstore_server::snapshot::{Restore, Summary, restore, save_stopped, summary};

const WITHOUT_LEADER: &str =
    "warning: the snapshot is of a member that has no leader, so another one may have later writes";
/// The flags that name a Kubernetes cluster.
const ON_KUBERNETES: [&str; 2] = ["context", "kubeconfig"];

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Save a snapshot of the store, and check it; etcdutl can restore the file, too
    Save {
        /// Snapshot file, or - for standard output, which is not checked
        file: PathBuf,
        /// Take it from the data of a member that does not run, such as what a recovery has set aside
        #[arg(long, conflicts_with_all = ON_KUBERNETES)]
        data_dir: Option<PathBuf>,
        #[command(flatten)]
        kubernetes: Kubernetes,
    },
    /// Check a snapshot file of this store or of etcd, and print its revision, keys and size
    Status {
        /// Snapshot file
        file: PathBuf,
    },
    /// Create a data directory for a new cluster from a snapshot file of this store or of etcd; with --context, make the chart's
    /// store go on from it
    Restore {
        /// Snapshot file
        file: PathBuf,
        /// Data directory to create; it must be empty or not exist
        #[arg(long, required_unless_present_any = ON_KUBERNETES, conflicts_with_all = ON_KUBERNETES)]
        data_dir: Option<PathBuf>,
        /// Token from which the cluster ID is computed; by default the ID is random
        #[arg(long, conflicts_with_all = ON_KUBERNETES)]
        initial_cluster_token: Option<String>,
        /// Peer URLs in the member list
        #[arg(long, value_delimiter = ',', default_value = "http://localhost:2380", conflicts_with_all = ON_KUBERNETES)]
        initial_advertise_peer_urls: Vec<String>,
        /// Increase the revision by this number, so that clients never see a revision twice
        #[arg(long, default_value_t = 0, conflicts_with_all = ON_KUBERNETES)]
        bump_revision: i64,
        /// Mark earlier revisions as compacted, so that clients with old watches list all keys again
        #[arg(long, requires = "bump_revision", conflicts_with_all = ON_KUBERNETES)]
        mark_compacted: bool,
        /// Accept a file without a checksum, such as the database in etcd's data directory
        #[arg(long, conflicts_with_all = ON_KUBERNETES)]
        skip_hash_check: bool,
        /// With --context: restore although the store works; its writes since the snapshot are lost
        #[arg(long, conflicts_with = "data_dir")]
        force: bool,
        #[command(flatten)]
        kubernetes: Kubernetes,
    },
}

impl Command {
    /// Whether it is about the store of a Kubernetes cluster.
    pub(crate) fn is_on_kubernetes(&self) -> Result<bool> {
        match self {
            Self::Status { .. } => Ok(false),
            Self::Save { kubernetes, .. } | Self::Restore { kubernetes, .. } if kubernetes.is_given() => Ok(true),
            Self::Save { kubernetes, .. } | Self::Restore { kubernetes, .. } => kubernetes.check_host().map(|()| false),
        }
    }
}

/// Writes the snapshot that the store sends. It contains all keys and password hashes.
pub async fn receive(mut client: etcd_client::Client, to: &mut impl Write) -> Result<()> {
    let mut stream = client.snapshot().await.context("ask for a snapshot")?;
    while let Some(piece) = stream.message().await.context("receive the snapshot")? {
        to.write_all(piece.blob()).context("write the snapshot")?;
    }
    to.flush().context("write the snapshot")
}

pub(crate) async fn save(
    mut client: etcd_client::Client,
    config: &kvstore::EtcdConfig,
    file: &Path,
) -> Result<ExitCode> {
    if super::lacks_leader(&mut client).await {
        eprintln!("{WITHOUT_LEADER}");
        client = kvstore::member_client(config).await?;
    }
    save_by(file, async |mut to| receive(client, &mut to).await).await
}

pub(crate) async fn on_kubernetes(command: Command) -> Result<ExitCode> {
    match command {
        Command::Save { file, kubernetes, .. } => {
            let cluster = kubernetes.cluster().await?;
            save_by(&file, async |mut to| kubernetes::receive(&cluster, &mut to).await).await
        }
        Command::Restore { file, kubernetes, force, .. } => {
            kubernetes::restore(&kubernetes.cluster().await?, &file, force).await.map(|()| ExitCode::SUCCESS)
        }
        Command::Status { .. } => offline(command),
    }
}

pub(crate) async fn save_of_stopped(data_dir: &Path, file: &Path) -> Result<ExitCode> {
    save_by(file, async |to| Ok(tokio::task::block_in_place(|| save_stopped(data_dir, to))?)).await
}

/// Saves what `receive` writes, and deletes it if it is incomplete.
async fn save_by(file: &Path, receive: impl AsyncFnOnce(&mut (dyn Write + Send)) -> Result<()>) -> Result<ExitCode> {
    if file == Path::new("-") {
        return receive(&mut std::io::stdout()).await.map(|()| ExitCode::SUCCESS);
    }
    let mut to = PrivateFile::create_beside(file).with_context(|| format!("write beside {}", file.display()))?;
    receive(&mut to).await?;
    let checked = tokio::task::block_in_place(|| summary(to.path())).context("check what was received")?;
    to.keep(file).with_context(|| format!("put the snapshot in its place, {}", file.display()))?;
    print(&format!("saved {}\n{}", file.display(), shown(&checked)))?;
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
            ..
        } => {
            ensure!(bump_revision >= 0, "--bump-revision {bump_revision} would decrease the revision: give 0 or more");
            // Only root reads them, and only a server has any.
            let layout = bootstrap::Layout::default();
            let former_clusters = bootstrap::store_ids(&layout.pki()).unwrap_or_default();
            let to = Restore {
                data_dir: data_dir.context("give --data-dir or --context")?,
                initial_cluster_token,
                initial_advertise_peer_urls,
                bump_revision,
                mark_compacted,
                skip_hash_check,
                former_clusters,
                ..Restore::default()
            };
            let done = restore(&file, &to)?;
            print(&format!("restored into {}\n", to.data_dir.display()))?;
            if !to.former_clusters.is_empty() {
                let former = FormerMembers::with(&to.data_dir, bootstrap::known_peer_urls(&layout)?);
                former.write(&to.data_dir).context("note the former members")?;
                eprintln!(
                    "note: if this server's store starts on it, the other members stop, and their later writes are lost. They come \
                     back by `causeway join ADDRESS TOKEN --server`"
                );
            } else {
                eprintln!(
                    "note: if it starts at the peer URL of a former member, the other members stop, and their later writes are lost. \
                     If etcd or a release up to 0.3.0 has saved the snapshot, stop the other members first"
                );
            }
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

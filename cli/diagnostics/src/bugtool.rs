//! `causeway bugtool`: collects diagnostics of this node, or of a Kubernetes cluster, into an archive.
//!
//! It runs the same commands as an operator would, and adds the parts of the agent's configuration that it understands
//! ([`config_files`]). [`redact::Redactor`] removes secrets from everything.

mod archive;
mod cluster;
mod config_files;
mod redact;
mod sources;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use cli_support::client::Socket;
use cli_support::kubernetes::{self, Cluster, Pod};
use cli_support::output::print;
use serde_json::Value;

use self::archive::Archive;

/// Timeout for one command.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    socket: Socket,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
    /// With --context: collect logs and agents' state only from these nodes
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    node_list: Vec<String>,
    /// Directory in which the maps are pinned
    #[arg(long, env = "CAUSEWAY_BPF_ROOT", default_value = "/sys/fs/bpf/causeway")]
    bpf_root: PathBuf,
    /// Format of the archive
    #[arg(long, short, value_enum, default_value = "gz")]
    output: Format,
    /// Prefix of the archive's name
    #[arg(long, default_value = "causeway-bugtool")]
    archive_prefix: String,
    /// Directory in which the archive is created; -: write the archive to standard output
    #[arg(long, short, default_value = "/tmp")]
    tmp: PathBuf,
    /// File to add, such as a log; may be given several times
    #[arg(long, value_name = "FILE")]
    include: Vec<PathBuf>,
    /// Print what would be collected, without collecting it
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Tar,
    Gz,
}

/// A cluster, and Causeway's pods in it.
type Pods = (Cluster, Vec<Value>);

pub async fn run(args: Args) -> Result<ExitCode> {
    let pods = if args.kubernetes.is_given() || !args.node_list.is_empty() {
        let cluster = args.kubernetes.cluster().await?;
        let pods = cluster::pods(&cluster, &args.node_list).await?;
        Some((cluster, pods))
    } else {
        args.kubernetes.check_host()?;
        kubernetes::suggest_context(&args.socket);
        None
    };
    if args.dry_run {
        return print(&plan(&args, pods.as_ref())).map(|()| ExitCode::SUCCESS);
    }
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let name = format!("{}-{seconds}", args.archive_prefix);
    if args.tmp.as_os_str() == "-" {
        ensure!(
            !std::io::stdout().is_terminal(),
            "--tmp=- writes an archive to standard output: redirect it to a file"
        );
        pack(&args, pods.as_ref(), std::io::stdout(), name, seconds).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let path = args.tmp.join(format!("{name}.{}", if args.output == Format::Gz { "tar.gz" } else { "tar" }));
    let writing = || format!("write {}: --tmp chooses another directory", path.display());
    let file = private(&path).with_context(writing)?;
    pack(&args, pods.as_ref(), file, name, seconds).await.with_context(writing)?;
    print(&format!("{}\n", path.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// What would be collected.
fn plan(args: &Args, pods: Option<&Pods>) -> String {
    let files: String = args.include.iter().map(|path| format!("files: {}\n", path.display())).collect();
    let Some((cluster, pods)) = pods else {
        let commands = sources::commands(&args.socket.socket_path, &args.bpf_root);
        let lines: String = commands.iter().map(|command| format!("{}: {}\n", command.file, command.shown())).collect();
        return format!("{lines}{files}agent: its arguments, environment and configuration files, without secrets\n");
    };
    let lists = cluster::lists(cluster).into_iter().map(|path| format!("kubernetes: {path}\n"));
    let logs = pods.iter().map(|pod| format!("logs: {}\n", Pod::of(pod).name));
    lists.chain(logs).collect::<String>() + &files + "nodes: `causeway bugtool` in the pod of each agent\n"
}

async fn pack(args: &Args, pods: Option<&Pods>, mut to: impl Write, name: String, seconds: u64) -> Result<()> {
    if args.output == Format::Gz {
        let gz = flate2::write::GzEncoder::new(&mut to, flate2::Compression::default());
        collect(args, pods, Archive::new(gz, name, seconds)).await?.finish()?;
    } else {
        collect(args, pods, Archive::new(&mut to, name, seconds)).await?;
    }
    Ok(to.flush()?)
}

async fn collect<W: Write>(args: &Args, pods: Option<&Pods>, mut archive: Archive<W>) -> Result<W> {
    let include = |path: &PathBuf| sources::file(path, config_files::Kind::Other, &mut archive.redactor);
    let mut gathered: Vec<_> = args.include.iter().map(include).collect();
    if let Some((cluster, pods)) = pods {
        cluster::collect(cluster, pods, &mut archive).await?;
    } else {
        gathered.extend(sources::agent(&args.socket.socket_path, &mut archive.redactor).await);
        for command in sources::commands(&args.socket.socket_path, &args.bpf_root) {
            let output = tokio::time::timeout(TIMEOUT, command.run()).await;
            let output = output.unwrap_or_else(|_| format!("no end within {TIMEOUT:?}\n").into_bytes());
            gathered.push((command.file, output));
        }
    }
    archive.add(&gathered)?;
    archive.finish()
}

/// Creates a file that only its owner can read.
fn private(path: &std::path::Path) -> std::io::Result<std::fs::File> {
    use std::os::unix::fs::OpenOptionsExt;
    std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

//! `causeway clustermesh-apiserver kvstoremesh-dbg`: shows the status of a running kvstoremesh, and tests its
//! connections.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use api::{RemoteCluster, paths};
use cli_support::client::call;
use cli_support::output::{Form, Output, print};
use diagnostics::troubleshoot;
use tokio::net::TcpStream;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Address of kvstoremesh's API, as in its --api-serve-addr
    #[arg(long, short = 'H', global = true, default_value = "localhost:9889")]
    host: String,
    #[command(flatten)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the status of each remote cluster; fails if one is not ready
    Status {
        /// Also print clusters that are ready
        #[arg(long)]
        verbose: bool,
    },
    /// Check the connection to the stores of remote clusters, step by step
    Troubleshoot {
        /// Names of the clusters to check; all by default
        names: Vec<String>,
        /// Directory with a client configuration for each remote cluster
        #[arg(long, default_value = "/var/lib/cilium/clustermesh/")]
        clustermesh_config: PathBuf,
        /// Also check the local store, to which kvstoremesh writes
        #[arg(long)]
        include_local: bool,
        /// Client configuration of the local store
        #[arg(long, default_value = "/var/lib/cilium/etcd-config.yaml")]
        etcd_config: PathBuf,
        /// Timeout for each step
        #[arg(long, default_value = "5s", value_parser = cli_support::timeout)]
        timeout: Duration,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Status { verbose } => status(&args.host, args.output, verbose).await,
        Command::Troubleshoot { names, clustermesh_config, include_local, etcd_config, timeout } => {
            let mut reports = Vec::new();
            if include_local {
                reports.push(troubleshoot::own(&etcd_config, timeout).await);
            }
            reports.extend(troubleshoot::mesh(&names, &clustermesh_config, timeout).await?);
            troubleshoot::show(args.output, &reports)
        }
    }
}

async fn status(host: &str, output: Output, verbose: bool) -> Result<ExitCode> {
    let stream = TcpStream::connect(host).await;
    let stream =
        stream.with_context(|| format!("reach kvstoremesh at {host}: is it running? --host chooses another"))?;
    let answer = call(stream, "kvstoremesh", paths::CLUSTER).await?;
    let clusters: Vec<RemoteCluster> =
        serde_json::from_slice(&answer).context("understand what kvstoremesh answers")?;
    let ready = clusters.iter().filter(|cluster| cluster.ready).count();
    match output.output {
        Form::Table => {
            let shown = clusters.iter().filter(|cluster| verbose || !cluster.ready).map(clustermesh_commands::lines);
            let head = format!("KVStoreMesh:   {ready}/{} remote clusters ready\n", clusters.len());
            print(&(head + &shown.collect::<String>()))?;
        }
        _ => output.value(&clusters)?,
    }
    Ok(if ready == clusters.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

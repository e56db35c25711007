//! `causeway troubleshoot`: tests a connection to a store, step by step. It needs no running agent.

mod certificates;
mod endpoint;
mod report;
mod store;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use api::Layer;
use cli_support::output::{Form, Output, print};
use cli_support::timeout;
use kvstore::{Cause, EtcdConfig, load_config};

pub use self::report::Report;

/// The part of a report that is about the members of the store.
pub(crate) const MEMBERS: &str = "Members";

/// In the text of a step at which a member answers, but has no majority.
pub(crate) const NO_LEADER: &str = "no leader";

/// Fails if any step fails
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    output: Output,
    /// Timeout for each step
    #[arg(long, global = true, default_value = "5s", value_parser = timeout)]
    timeout: Duration,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Check the connection to the cluster's own store
    Kvstore {
        /// Client configuration [default: /etc/causeway/store-client.yaml if it exists, else
        /// /var/lib/etcd-config/etcd.config]
        #[arg(long, conflicts_with = "kvstore_opt")]
        etcd_config: Option<PathBuf>,
        /// Instead of a file: etcd.address=URL or etcd.config=FILE, as for the agent
        #[arg(long)]
        kvstore_opt: Option<String>,
    },
    /// Check the connections to the stores of remote clusters
    Clustermesh {
        /// Names of the clusters to check; all by default
        names: Vec<String>,
        /// Directory with a client configuration for each remote cluster
        #[arg(long, default_value = mesh_directory())]
        clustermesh_config: PathBuf,
    },
}

/// The default configuration: that of an installed host, or Cilium's.
fn mesh_directory() -> &'static str {
    let installed = "/etc/causeway/mesh";
    if Path::new(installed).is_dir() { installed } else { "/var/lib/cilium/clustermesh/" }
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let reports = match &args.command {
        Command::Kvstore { kvstore_opt: Some(option), .. } => {
            let config = kvstore::Options::parse(option)?.etcd_config().map_err(whole);
            vec![examine("own cluster", option, config, None, args.timeout).await]
        }
        Command::Kvstore { etcd_config: Some(path), .. } => vec![own(path, args.timeout).await],
        Command::Kvstore { .. } => {
            let installed = Path::new(kvstore::CLIENT_FILE);
            let path = if installed.is_file() { installed } else { Path::new("/var/lib/etcd-config/etcd.config") };
            vec![own(path, args.timeout).await]
        }
        Command::Clustermesh { names, clustermesh_config } => mesh(names, clustermesh_config, args.timeout).await?,
    };
    show(args.output, &reports)
}

/// Checks the stores of the remote clusters in a directory, or only those with these names.
pub async fn mesh(names: &[String], directory: &Path, timeout: Duration) -> Result<Vec<Report>> {
    let mut reports = Vec::new();
    for (name, path) in remotes(directory, names)? {
        let place = path.display().to_string();
        reports.push(examine(&name, &place, load_config(&path).map_err(whole), Some(&name), timeout).await);
    }
    Ok(reports)
}

/// Checks the store of one client configuration.
pub async fn own(etcd_config: &Path, timeout: Duration) -> Report {
    let place = etcd_config.display().to_string();
    examine("own cluster", &place, load_config(etcd_config).map_err(whole), None, timeout).await
}

/// Checks the store in these options of a process; `None` if it is usable.
pub async fn fault(kvstore_opt: &str, timeout: Duration) -> Option<String> {
    of_options(kvstore_opt, timeout).await.fault()
}

/// Checks the store in these options of a process.
pub async fn of_options(kvstore_opt: &str, timeout: Duration) -> Report {
    let config = match kvstore::Options::parse(kvstore_opt) {
        Ok(options) => options.etcd_config().map_err(whole),
        Err(error) => Err(whole(error)),
    };
    examine("own cluster", kvstore_opt, config, None, timeout).await
}

/// Prints the results. The exit code is a failure if a step failed.
pub fn show(output: Output, reports: &[Report]) -> Result<ExitCode> {
    match output.output {
        Form::Table => print(&reports.iter().map(Report::text).collect::<Vec<_>>().join("\n"))?,
        _ => output.value(&reports)?,
    }
    Ok(if reports.iter().any(Report::failed) { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// The layer at which a request failed.
fn layer(error: &kvstore::Error) -> Layer {
    match &error.cause {
        Cause::PermissionDenied(_) | Cause::Unauthenticated(_) => Layer::User,
        // With TLS 1.3 a client learns only after the handshake that its certificate was refused.
        Cause::Unavailable(why) if why.contains("certificate") => Layer::Tls,
        _ => Layer::Store,
    }
}

/// An error with its causes.
fn whole(error: impl std::error::Error + Send + Sync + 'static) -> String {
    format!("{:#}", anyhow::Error::new(error))
}

/// The client configurations in a directory, or only those with these names.
fn remotes(dir: &Path, names: &[String]) -> Result<Vec<(String, PathBuf)>> {
    if !names.is_empty() {
        return Ok(names.iter().map(|name| (name.clone(), dir.join(name))).collect());
    }
    let reading = || format!("read {}: --clustermesh-config chooses another directory", dir.display());
    let found = clustermesh::client_files(dir).with_context(reading)?;
    anyhow::ensure!(!found.is_empty(), "{} holds no client configuration of a remote cluster", dir.display());
    Ok(found)
}

/// The configured endpoints that are still members, or else the members. A host's file names the server that it has joined through.
fn present_endpoints(config: &EtcdConfig) -> Vec<String> {
    let known = kvstore::known_endpoints(config);
    let configured: Vec<String> = config.endpoints.iter().filter(|url| known.contains(url)).cloned().collect();
    if configured.is_empty() { known } else { configured }
}

/// Runs all steps of a connection.
async fn examine(
    name: &str,
    place: &str,
    config: Result<EtcdConfig, String>,
    remote: Option<&str>,
    timeout: Duration,
) -> Report {
    let mut report = Report::new(name);
    let config = match config {
        Ok(config) => config,
        Err(error) => {
            report.bad("Configuration", format!("{place}: {error}"));
            return report;
        }
    };
    report.good("Configuration", place.to_owned());
    let mut is_served = false;
    for address in &present_endpoints(&config) {
        is_served |= endpoint::check(&mut report, &config, address, timeout).await;
    }
    // Hosts may know of members that their file does not name.
    let is_reached = report.has_reached_a_store() || config.members_file.is_some();
    certificates::check(report.at(Layer::Tls), &config, is_served);
    if remote.is_none() && is_reached {
        report.at(Layer::Store);
        for member in kvstore::member_states(&config, timeout).await {
            let text = member.to_string();
            if member.is_well() { report.good(MEMBERS, text) } else { report.bad(MEMBERS, text) }
        }
    }
    store::check(&mut report, &config, remote, timeout).await;
    report
}

//! `causeway clustermesh`: connects clusters, and shows their status. With `--context` it works on Kubernetes, and
//! without it on the host where it runs.
//!
//! ```text
//!   Kubernetes                   enable in each cluster, then connect --destination-context
//!   plain hosts                  invite ──a file──> join ──a file──> accept
//!   plain hosts, one direction   enable, access ──a file with a key──> connect FILE
//! ```

mod access;
mod access_file;
mod api_server;
pub mod certificates;
mod connect;
mod disconnect;
mod facts;
mod host;
mod inspect;
mod kubernetes;
mod meet;
mod options;
pub mod probe;
mod revocation;
mod status;
mod troubleshoot;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use cli_support::view::View;

pub use self::api_server::{readers, stop_serving, withdraw_readers};
pub use self::status::{block, lines};

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    view: View,
    #[command(flatten)]
    kubernetes: cli_support::kubernetes::Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the status of each remote cluster; fails if one is not ready
    Status(status::Args),
    /// Start the API server from which other clusters read this one
    Enable(api_server::Enable),
    /// Stop the API server and remove what `enable` created; other clusters lose their access
    Disable(kubernetes::Helm),
    /// Connect this cluster to others: on Kubernetes to those of --destination-context, on plain hosts to the one whose
    /// `access` printed FILE
    #[command(override_usage = "causeway clustermesh connect [OPTIONS] <FILE | --destination-context CONTEXT>")]
    Connect(connect::Args),
    /// Disconnect this cluster from another one, and end the other one's access
    #[command(override_usage = "causeway clustermesh disconnect [OPTIONS] <CLUSTER | --destination-context CONTEXT>")]
    Disconnect(disconnect::Args),
    /// On plain hosts: print an invitation to another cluster; run it on the first host
    Invite(meet::Invite),
    /// On plain hosts: let the cluster that invites read this one, and print the reply; run it on the first host
    Join(meet::Join),
    /// On plain hosts: complete the mesh with the reply to an invitation; run it where `invite` was run
    Accept(meet::Accept),
    /// On plain hosts: allow another cluster to read this one, and print a file with a key for it; run it where `enable`
    /// was run
    Access(access::Args),
    /// List the network policies that select other peers when --policy-default-local-cluster changes
    InspectPolicyDefaultLocalCluster(inspect::Args),
    /// Check the connections to remote clusters, step by step
    Troubleshoot(troubleshoot::Args),
}

pub async fn run(Args { view, kubernetes: place, command }: Args) -> Result<ExitCode> {
    let (layout, socket) = (bootstrap::Layout::default(), &view.socket);
    let is_of_hosts =
        matches!(command, Command::Invite(_) | Command::Join(_) | Command::Accept(_) | Command::Access(_));
    ensure!(
        !is_of_hosts || !place.is_given(),
        "this command is for plain hosts; on Kubernetes run `causeway clustermesh connect --destination-context OTHER`"
    );
    if !place.is_given() && matches!(command, Command::Status(_) | Command::Troubleshoot(_)) {
        cli_support::kubernetes::suggest_context(socket);
    }
    match command {
        Command::Status(args) if place.is_given() => return kubernetes::status(&view, &place, &args).await,
        Command::Status(args) => return status::run(&view, &args).await,
        Command::Enable(args) if place.is_given() || args.kubernetes.is_given() => {
            kubernetes::enable(&place, &args).await?
        }
        Command::Enable(args) => api_server::enable(&layout, &args).await?,
        Command::Disable(helm) if place.is_given() || helm.is_given() => kubernetes::disable(&place, &helm).await?,
        Command::Disable(_) => api_server::disable(&layout).await?,
        Command::Connect(args) => match &args.file {
            Some(file) if !place.is_given() => connect::run(&layout, socket, file, &args).await?,
            _ => kubernetes::connect(&place, &args).await?,
        },
        Command::Disconnect(args) => match &args.cluster {
            Some(name) if !place.is_given() && !args.helm.is_given() => {
                disconnect::run(&layout, socket, name, &args).await?
            }
            _ => kubernetes::disconnect(&place, &args).await?,
        },
        Command::Invite(args) => meet::invite(&layout, socket, &args).await?,
        Command::Join(args) => meet::join(&layout, socket, &args).await?,
        Command::Accept(args) => meet::accept(&layout, socket, &args).await?,
        Command::Access(args) => access::run(&layout, socket, &args).await?,
        Command::InspectPolicyDefaultLocalCluster(args) => inspect::run(view.output, &place, &args).await?,
        Command::Troubleshoot(args) => return troubleshoot::run(view.output, &place, &args).await,
    }
    Ok(ExitCode::SUCCESS)
}

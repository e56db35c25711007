//! `causeway clustermesh`: shows the status of remote clusters, and connects clusters on hosts without Kubernetes.
//!
//! ```text
//!   cluster alpha                                            cluster beta
//!   enable       starts the API server
//!   access beta  lets beta in ──a file with a key, by hand──> connect FILE   its agents read alpha
//! ```
//! Each direction is configured separately. A mesh needs both.

mod access;
mod access_file;
mod api_server;
mod connect;
mod disconnect;
mod host;
mod options;
mod status;
mod users;

use std::process::ExitCode;

use anyhow::Result;

pub(crate) use self::status::{block, lines};
use crate::view::View;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the status of each remote cluster; fails if one is not ready
    Status(status::Args),
    /// Start the API server from which other clusters read this one; run it on the first host of this cluster
    Enable(api_server::Enable),
    /// Stop the API server and remove what `enable` created; other clusters lose their access
    Disable,
    /// Allow another cluster to read this one, and print the file that its hosts need; run it where `enable` was run
    Access(access::Args),
    /// Connect this cluster to another one, with the file that `access` printed there; run it on any host of this
    /// cluster
    Connect(connect::Args),
    /// Disconnect this cluster from another one; run it on any host of this cluster
    Disconnect(disconnect::Args),
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let layout = bootstrap::Layout::default();
    match args.command {
        Command::Status(status) => return status::run(&args.view, &status).await,
        Command::Enable(enable) => api_server::enable(&layout, &enable).await?,
        Command::Disable => api_server::disable(&layout)?,
        Command::Access(access) => access::run(&layout, &access)?,
        Command::Connect(connect) => connect::run(&layout, &args.view.socket, &connect).await?,
        Command::Disconnect(disconnect) => disconnect::run(&layout, &args.view.socket, &disconnect).await?,
    }
    Ok(ExitCode::SUCCESS)
}

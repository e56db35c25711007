//! `causeway hubble`: shows flows, with the flags and forms of Cilium's `hubble`.
//!
//! For the same answers of a server both print the same, so that scripts and habits carry over. The tests compare them.

mod filter_flags;
pub mod flow_file;
mod list;
mod observe;
mod port_forward;
mod print;
mod server;
mod status;
mod times;

use std::process::ExitCode;

use anyhow::Result;

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show flows: who talks to whom, and what is dropped
    Observe(Box<observe::Args>),
    /// Show how many flows are kept, and which nodes do not answer
    Status(status::Args),
    /// List nodes or namespaces
    #[command(subcommand)]
    List(list::Command),
    /// Serve the flows of all nodes of all meshed clusters
    Relay(Box<hubble_relay::Args>),
}

impl Args {
    /// Whether the command is the relay, which runs until it is stopped.
    pub fn is_process(&self) -> bool {
        matches!(self.command, Command::Relay(_))
    }
}

/// Runs a command.
///
/// # Errors
/// What the user is told.
pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Observe(args) => observe::run(*args).await?,
        Command::Status(args) => status::run(args).await?,
        Command::List(command) => list::run(command).await?,
        Command::Relay(args) => return hubble_relay::run(*args).await,
    }
    Ok(ExitCode::SUCCESS)
}

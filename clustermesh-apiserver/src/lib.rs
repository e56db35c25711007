//! The clustermesh API server, which exports this cluster's state to other clusters, and
//! kvstoremesh, which mirrors theirs.

use std::process::ExitCode;

pub mod export;
mod kvstoremesh;

/// Its processes, by Cilium's names.
#[derive(clap::Subcommand)]
pub enum Command {
    /// Export this cluster's state, so that other clusters can read it
    Clustermesh(Box<export::Args>),
    /// Mirror remote clusters into the store that this cluster's agents read
    Kvstoremesh(Box<kvstoremesh::Args>),
}

/// Runs the process that the command names.
///
/// # Errors
///
/// When an option is invalid or an address is already in use.
pub async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Clustermesh(args) => export::run(*args).await,
        Command::Kvstoremesh(args) => kvstoremesh::run(*args).await,
    }
}

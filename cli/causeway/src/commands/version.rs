//! `causeway version`.

use std::process::ExitCode;

use anyhow::Result;
use api::{Healthz, paths};
use cli_support::client::Socket;
use cli_support::output::{Form, Output, print, visible};
use serde_json::json;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    socket: Socket,
    #[command(flatten)]
    output: Output,
}

/// An agent that does not answer is no failure: the version of this program is known.
pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let health: Result<Healthz> = args.socket.get(paths::HEALTHZ).await;
    let agent = health.map_or_else(|_| "Not responding".to_owned(), |health| health.versions.causeway);
    let client = env!("CARGO_PKG_VERSION");
    match args.output.output {
        Form::Table => print(&format!("Client: {client}\nDaemon: {}\n", visible(&agent)))?,
        _ => args.output.value(&json!({"Client": {"Version": client}, "Daemon": {"Version": agent}}))?,
    }
    Ok(ExitCode::SUCCESS)
}

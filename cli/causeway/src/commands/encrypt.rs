//! `causeway encrypt`: reports that there is no encryption, for scripts that check it.

use std::process::ExitCode;

use anyhow::Result;
use cli_support::output::{Form, Output, print};
use serde_json::json;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the encryption in use (always none)
    Status,
}

pub(crate) fn run(args: Args) -> Result<ExitCode> {
    let Command::Status = args.command;
    match args.output.output {
        Form::Table => print("Encryption: Disabled\n")?,
        _ => args.output.value(&json!({"mode": "Disabled"}))?,
    }
    Ok(ExitCode::SUCCESS)
}

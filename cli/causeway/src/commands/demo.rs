//! `causeway demo`.

use std::process::ExitCode;

use anyhow::Result;
use testbed::command::{self, Options, Server};

/// Run two connected clusters on this machine, and test them with real traffic
///
/// Creates a network namespace for each node, pod and store, runs this binary in them, sends traffic, breaks one
/// component after the other, and reports whether traffic survived. It takes about four minutes and removes everything
/// afterwards. The network of this machine is not changed.
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true, after_long_help = NEEDS)]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    server: Option<Server>,
}

const NEEDS: &str = "\
Needs root, and causeway-cni beside this binary or in /opt/cni/bin. Steps that need other programs are
skipped and listed.

  sudo causeway demo            run all steps, then clean up
  sudo causeway demo --keep     leave it running: `causeway chaos list` shows what can be broken in it
  sudo causeway demo --down     remove what --keep left, from any folder";

/// Must be called before the async runtime starts: the demo blocks signals, and only threads that start later inherit
/// that.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let held = match &args.server {
        Some(server) => server.run().map(|()| true),
        None => command::run(&args.options),
    };
    Ok(if held? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

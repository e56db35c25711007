//! `causeway token`: prints and renews the token for joining, and removes hosts from the cluster.

use std::process::ExitCode;

use anyhow::Result;
use cli_support::output::print;
use model::NodeName;

use super::host::{self, Host};

/// Print the token that other hosts need to join this cluster; run it on the cluster's first host
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Create a new token; the old one becomes invalid, and hosts that have joined stay
    #[arg(long)]
    renew: bool,
    /// Remove a host that has joined: the store refuses its certificate, and no host can join with its name again
    #[arg(long, value_name = "HOST", conflicts_with = "renew")]
    revoke: Option<NodeName>,
    #[command(flatten)]
    host: Host,
}

pub(crate) async fn run(args: &Args) -> Result<ExitCode> {
    let layout = args.host.layout();
    if let Some(host) = &args.revoke {
        bootstrap::revoke(&layout, &host::node_name(&layout)?, host).await?;
        let text = "Whoever has the token can still join by another name: `causeway token --renew` ends that.\n";
        print(&format!("Host {host} can no longer use the store. {text}"))?;
        return Ok(ExitCode::SUCCESS);
    }
    let token = if args.renew { bootstrap::renew(&layout)? } else { bootstrap::current(&layout)? };
    print(&format!("{token}\n"))?;
    Ok(ExitCode::SUCCESS)
}

//! `causeway token`: prints and renews the token for joining, and removes hosts from the cluster.

use std::process::ExitCode;

use anyhow::Result;
use cli_support::output::print;
use model::NodeName;

use super::host::{self, Host};

const AFTER_REVOKING: &str = "\
Whoever has the token can still join by another name: `causeway token --renew` ends that.
In a mesh it can still read the other clusters: run `causeway clustermesh disconnect` in those, and connect again.
";
const OF_FORMER_SERVERS: &str = "If it has ever been a server, it STILL has the key of root and full access: run `causeway leave` there, or wipe its disk.\n";

/// Print the token that other hosts need to join this cluster; run it on a server
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Create a new token; the old one becomes invalid, and hosts that have joined stay
    #[arg(long)]
    renew: bool,
    /// Print the token for `causeway join --server`; whoever has it controls the cluster. The first time, the store restarts
    #[arg(long, conflicts_with = "revoke")]
    server: bool,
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
        print(&format!("The store refuses the certificate of {host}.\n{AFTER_REVOKING}"))?;
        if bootstrap::may_have_other_servers(&layout) {
            print(OF_FORMER_SERVERS)?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    let token = match (args.server, args.renew) {
        (true, renew) => {
            if !bootstrap::may_have_other_servers(&layout) && layout.store().exists() {
                check_store_can_restart(&layout).await?;
            }
            let (token, has_new_options) = bootstrap::admit_servers(&layout, &host::node_name(&layout)?, renew)?;
            if has_new_options {
                eprintln!("the store restarts, to listen for further members at TCP 2380");
                tokio::task::block_in_place(|| bootstrap::restart(&["causeway-store"]))?;
            }
            token
        }
        (false, true) => bootstrap::renew(&layout)?,
        (false, false) => bootstrap::current(&layout)?,
    };
    if args.renew
        && let Err(error) = bootstrap::share_secrets(&layout).await
        && bootstrap::may_have_other_servers(&layout)
    {
        eprintln!("warning: the other servers take the old token until the store is back: {error:#}");
    }
    print(&format!("{token}\n"))?;
    Ok(ExitCode::SUCCESS)
}

async fn check_store_can_restart(layout: &bootstrap::Layout) -> Result<()> {
    // Faults of this host's files are told by what follows.
    let members = bootstrap::ask_members(layout).await.unwrap_or_default();
    anyhow::ensure!(
        !members.iter().any(|member| member.is_own && member.data == bootstrap::DataState::OnlyInMemory),
        "nothing is changed: the store would restart, and its member has lost its files. Run `causeway recover` first"
    );
    Ok(())
}

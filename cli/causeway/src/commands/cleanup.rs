//! `causeway post-uninstall-cleanup`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use cli_support::output::print;

/// Removes the eBPF pins, links and filters, the devices and the routes of this node's network namespace. The traffic
/// of its pods stops.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Directory in which maps, links and programs are pinned
    #[arg(long, env = "CAUSEWAY_BPF_ROOT", default_value = "/sys/fs/bpf/causeway", value_parser = agent::pins)]
    bpf_root: PathBuf,
    /// Socket of the agent, to check that it is not running
    #[arg(long, env = "CAUSEWAY_SOCK", default_value = api::paths::SOCKET)]
    socket_path: PathBuf,
    /// Do not ask for confirmation
    #[arg(long, short)]
    force: bool,
}

pub(crate) async fn run(args: &Args) -> Result<ExitCode> {
    if std::os::unix::net::UnixStream::connect(&args.socket_path).is_ok() {
        bail!(
            "an agent is running at {}: stop it first, because it would create everything again",
            args.socket_path.display()
        );
    }
    if !args.force {
        bail!("this stops the traffic of all pods on this node: repeat with --force to confirm");
    }
    envoy::admin::stop(&envoy::Folder::beside(&args.socket_path)).await;
    let cleaned = datapath::cleanup(&args.bpf_root)
        .with_context(|| format!("clean up after pins at {}", args.bpf_root.display()))?;
    encryption::remove_all()?;
    print(&format!(
        "removed {} links, {} filters, {} maps, devices: {}\n",
        cleaned.links,
        cleaned.filters,
        cleaned.maps,
        cleaned.devices.join(", ")
    ))?;
    Ok(ExitCode::SUCCESS)
}

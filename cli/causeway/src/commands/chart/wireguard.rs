//! Provides a WireGuard device from a pod of its own, which outlives the agent's.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use cli_support::output::print;
use netlink::Netlink;

/// Becomes `wireguard-go`, or does nothing if the kernel has WireGuard.
pub(super) async fn provide(device: &str) -> Result<()> {
    // Under the device's own name it could get in the agent's way.
    let (mut netlink, probe) = (Netlink::open()?, format!("{device}p"));
    netlink.delete_link_if_exists(&probe)?;
    match netlink.create_wireguard(&probe) {
        Err(error) if error.is_unsupported() => {
            let error = Command::new("wireguard-go").args(["--foreground", device]).env("LOG_LEVEL", "error").exec();
            return Err(error).context("start wireguard-go");
        }
        made => made?,
    }
    netlink.delete_link_if_exists(&probe)?;
    print("this kernel has WireGuard, so there is nothing to do\n")?;
    runtime::terminated().await?;
    Ok(())
}

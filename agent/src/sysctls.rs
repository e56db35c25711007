//! Makes the network's sysctls writable in a container that is not privileged (`--remount-sysctls`).
//!
//! Runtimes mount all of /proc/sys read-only there. The rest of it stays so, and the host's mounts are not touched.

use anyhow::{Context, Result};
use nix::mount::{MsFlags, mount};
use nix::unistd::{AccessFlags, access};

const NETWORK: &str = "/proc/sys/net";

/// Does nothing where they are writable.
pub(crate) fn remount() -> Result<()> {
    if access("/proc/sys/net/ipv4/ip_forward", AccessFlags::W_OK) != Err(nix::Error::EROFS) {
        return Ok(());
    }
    let again = MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let bind = |flags| mount(Some(NETWORK), NETWORK, None::<&str>, MsFlags::MS_BIND | flags, None::<&str>);
    bind(MsFlags::empty()).and_then(|()| bind(again)).context(
        "--remount-sysctls: cannot make /proc/sys/net writable: give the container CAP_SYS_ADMIN and no AppArmor \
         profile, or make it privileged",
    )
}

//! What the demo needs of a machine, said before anything is made.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::{StoreKind, process};

/// What was found.
struct Machine {
    is_root: bool,
    has_ipv6: bool,
    has_nsenter: bool,
    has_etcd: bool,
}

/// Fails with what is missing and how to get it.
pub(crate) fn check(store: StoreKind) -> Result<()> {
    let machine = Machine {
        is_root: nix::unistd::geteuid().is_root(),
        has_ipv6: Path::new("/proc/sys/net/ipv6").exists(),
        has_nsenter: process::find_program("nsenter").is_some(),
        has_etcd: store == StoreKind::Embedded || process::find_program("etcd").is_some(),
    };
    match machine.obstacle() {
        Some(obstacle) => bail!("{obstacle}"),
        None => Ok(()),
    }
}

/// Four hexadecimal digits that no run on this machine has in its names, whichever folder it uses.
pub(crate) fn free_run_id() -> Result<String> {
    let mut used = Vec::new();
    for folder in [netlink::NETNS_DIR, "/sys/fs/bpf"] {
        match fs::read_dir(folder) {
            Ok(entries) => used.extend(entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| format!("list {folder}")),
        }
    }
    let is_free = |id: &String| !used.iter().any(|name| name.starts_with(&format!("cw{id}")));
    let ids = std::iter::repeat_with(|| format!("{:04x}", rand::random::<u16>()));
    ids.take(1000).find(is_free).context("too many demos run on this machine: end one with `demo --down`")
}

// === impl Machine ===

impl Machine {
    fn obstacle(&self) -> Option<&'static str> {
        match self {
            Self { is_root: false, .. } => {
                Some("the demo makes network namespaces and loads eBPF programs, which needs root: run it with sudo")
            }
            Self { has_ipv6: false, .. } => Some(
                "this kernel runs without IPv6, which the demo's pods use: boot without `ipv6.disable=1` (IPv6 that a sysctl \
                 disables is no obstacle)",
            ),
            Self { has_nsenter: false, .. } => Some("nsenter is missing: install util-linux"),
            Self { has_etcd: false, .. } => Some(
                "--store etcd needs etcd (Debian: apt-get install etcd-server); without --store the demo brings its own",
            ),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_named_with_its_remedy() {
        let fit = || Machine { is_root: true, has_ipv6: true, has_nsenter: true, has_etcd: true };
        assert_eq!(fit().obstacle(), None);
        for (machine, remedy) in [
            (Machine { is_root: false, ..fit() }, "sudo"),
            (Machine { has_ipv6: false, ..fit() }, "boot without `ipv6.disable=1`"),
            (Machine { has_nsenter: false, ..fit() }, "install util-linux"),
            (Machine { has_etcd: false, ..fit() }, "apt-get install etcd-server"),
        ] {
            assert!(machine.obstacle().unwrap().contains(remedy), "{remedy}");
        }
    }
}

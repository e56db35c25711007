//! Where pins lie below the bpf root: `maps/<name>_v<n>`, `links/<interface>_<hook>`, `uplinks/<ifindex>_<hook>` and
//! `sockets/<program>`.

use crate::sys::{self, Hook};
use ebpf_abi::MapSpec;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The tunnel's device. A node has one of these two.
pub const VXLAN_DEVICE: &str = "causeway_vxlan";
pub const GENEVE_DEVICE: &str = "causeway_geneve";
/// The host's end of the pair through which the host's stack reaches pods.
pub const HOST_DEVICE: &str = "causeway_host";
/// Its other end.
pub const NET_DEVICE: &str = "causeway_net";
/// The device that encrypts, and the one that stands in for it while a key is replaced.
pub const WIREGUARD_DEVICES: [&str; 2] = ["causeway_wg0", "causeway_wg1"];

/// The devices that the packets of all pods pass.
pub const SHARED_DEVICES: [&str; 4] = [HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE, GENEVE_DEVICE];

/// Whether a device is ours, or the host's end of a pod.
#[must_use]
pub fn is_for_pods(device: &str) -> bool {
    SHARED_DEVICES.contains(&device) || device.starts_with("lxc")
}

pub(crate) fn maps(root: &Path) -> PathBuf {
    root.join("maps")
}

pub(crate) fn links(root: &Path) -> PathBuf {
    root.join("links")
}

pub(crate) fn map(root: &Path, spec: &MapSpec) -> PathBuf {
    maps(root).join(spec.pin)
}

pub(crate) fn link(root: &Path, interface: &str, hook: Hook) -> PathBuf {
    // bpffs refuses dots in names; interfaces may have them.
    links(root).join(format!("{}{}", interface.replace('.', ":"), suffix(hook)))
}

pub(crate) fn uplinks(root: &Path) -> PathBuf {
    root.join("uplinks")
}

pub(crate) fn uplink(root: &Path, ifindex: u32, hook: Hook) -> PathBuf {
    uplinks(root).join(format!("{ifindex}{}", suffix(hook)))
}

pub(crate) fn xdp(root: &Path, ifindex: u32) -> PathBuf {
    uplinks(root).join(format!("{ifindex}_xdp"))
}

pub(crate) fn sockets(root: &Path) -> PathBuf {
    root.join("sockets")
}

/// The pins in a directory that need not exist.
pub(crate) fn entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Ok(entries) => entries.map(|entry| entry.map(|entry| entry.path())).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn suffix(hook: Hook) -> &'static str {
    match hook {
        Hook::Ingress => "_ingress",
        Hook::Egress => "_egress",
    }
}

/// A pinned link, as its name says.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PinnedLink {
    pub(crate) interface: String,
    pub(crate) hook: Hook,
    pub(crate) path: PathBuf,
}

/// Every pinned link.
pub(crate) fn pinned_links(root: &Path) -> io::Result<Vec<PinnedLink>> {
    let mut found = Vec::new();
    for path in entries(&links(root))? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let found_at = Hook::ALL.iter().find_map(|hook| Some((name.strip_suffix(suffix(*hook))?, *hook)));
        if let Some((interface, hook)) = found_at {
            found.push(PinnedLink { interface: interface.replace(':', "."), hook, path });
        }
    }
    found.sort();
    Ok(found)
}

/// Detaches and unpins; a link that is not there, or whose interface is gone, is as wanted.
pub(crate) fn remove_link(path: &Path) -> io::Result<()> {
    match sys::object_get(path) {
        Ok(link) => {
            match sys::link_detach(&link) {
                Ok(()) => {}
                Err(error) if error.raw_os_error() == Some(libc::ENOLINK) => {}
                Err(error) => return Err(error),
            }
            fs::remove_file(path)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

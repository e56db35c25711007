//! Removes what outlives the agent: pins (and with them programs and maps) and devices.

use crate::{
    Error,
    attach::{self, Attacher, Attachment},
    pins::{self, GENEVE_DEVICE, HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE},
    socket_lb,
};
use netlink::Netlink;
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// What was there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    pub links: usize,
    /// clsact filters.
    pub filters: usize,
    pub maps: usize,
    /// Ours, and the host's ends of pods.
    pub devices: Vec<String>,
    /// A bpffs of our own was unmounted.
    pub unmounted: bool,
}

/// Removes everything of the datapath pinned below `bpf_root`, and from the calling thread's network namespace the clsact
/// filters and the devices with their routes. What is not there is as wanted.
///
/// # Errors
/// [`Error::Remove`] and [`Error::RemoveDevice`]; the rest may still be there.
pub fn cleanup(bpf_root: &Path) -> Result<Cleaned, Error> {
    let failed = |path: PathBuf| move |source| Error::Remove { path, source };
    let mut cleaned = Cleaned::default();
    // The CNI plugin named them so; whatever else has a program of ours is not ours to delete.
    let places = Attacher::new(bpf_root, Attachment::Tcx).pods().map_err(failed(pins::links(bpf_root)))?;
    let pods: BTreeSet<String> = places.into_iter().map(|place| place.interface).collect();
    let pods = pods.iter().map(String::as_str).filter(|name| name.starts_with("lxc"));
    for link in pins::pinned_links(bpf_root).map_err(failed(pins::links(bpf_root)))? {
        pins::remove_link(&link.path).map_err(failed(link.path))?;
        cleaned.links += 1;
    }
    attach::uplink::retain(bpf_root, &[]).map_err(Error::DetachUplinks)?;
    socket_lb::detach(bpf_root)?;
    cleaned.filters = attach::remove_filters().map_err(Error::RemoveFilters)?;
    // By directory, not by name: pins of other versions go too.
    for path in pins::entries(&pins::maps(bpf_root)).map_err(failed(pins::maps(bpf_root)))? {
        cleaned.maps += usize::from(!crate::old_conntrack::is_second_pin(&path));
        fs::remove_file(&path).map_err(failed(path))?;
    }
    for dir in [pins::maps(bpf_root), pins::links(bpf_root), pins::uplinks(bpf_root), pins::sockets(bpf_root)] {
        remove_dir(&dir).map_err(failed(dir))?;
    }
    cleaned.unmounted = release(bpf_root).map_err(failed(bpf_root.to_owned()))?;
    let removing = |device: &str| {
        let device = device.to_owned();
        move |source| Error::RemoveDevice { device, source }
    };
    let mut nl = Netlink::open().map_err(removing(HOST_DEVICE))?;
    nl.delete_node_routes().map_err(Error::Routes)?;
    nl.delete_learned_routes().map_err(Error::Routes)?;
    nl.delete_local_delivery(NET_DEVICE).map_err(Error::Routes)?;
    netlink::MarkRules { table: crate::proxy::TABLE }.delete().map_err(Error::Routes)?;
    crate::tunnel::UNTRACKED.set(None).map_err(Error::Routes)?;
    for device in [VXLAN_DEVICE, GENEVE_DEVICE, HOST_DEVICE].into_iter().chain(pods) {
        if nl.delete_link_if_exists(device).map_err(removing(device))? {
            cleaned.devices.push(device.to_owned());
        }
    }
    Ok(cleaned)
}

/// Removes the root; where it is a mount of our own making, outside `/sys/fs/bpf`, that goes first.
fn release(root: &Path) -> io::Result<bool> {
    let Ok(here) = fs::metadata(root) else { return Ok(false) };
    let above = root.parent().map(fs::metadata).transpose()?;
    let mounted = above.is_some_and(|above| above.dev() != here.dev()) && !root.starts_with("/sys/fs/bpf");
    if mounted {
        nix::mount::umount2(root, nix::mount::MntFlags::MNT_DETACH)?;
    }
    remove_dir(root)?;
    Ok(mounted)
}

fn remove_dir(dir: &Path) -> io::Result<()> {
    match fs::remove_dir(dir) {
        // Others may keep pins of their own there.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty) => Ok(()),
        // A mount point that is not ours to remove.
        Err(error) if error.raw_os_error() == Some(libc::EBUSY) => Ok(()),
        other => other,
    }
}

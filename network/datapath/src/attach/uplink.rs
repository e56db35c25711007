//! Programs at the node's own devices.
//!
//! Their pins and filters are named apart from all others, which every version of the agent takes for those of pods.

use super::{filter, link, place::Place};
use crate::{
    pins,
    sys::{self, Hook},
};
use netlink::{Filter, Netlink};
use std::{
    fs, io,
    os::fd::{AsFd, OwnedFd},
    path::Path,
};

/// Makes `program` ours at a place. Other programs there stay, and run after it or before.
pub(crate) fn put(root: &Path, by_tcx: bool, place: &Place, program: &OwnedFd) -> io::Result<()> {
    let mut nl = Netlink::open().map_err(io::Error::other)?;
    let pin = pins::uplink(root, place.ifindex, place.hook);
    if by_tcx {
        fs::create_dir_all(pins::uplinks(root))?;
        link::put(&pin, place, program)?;
        remove_filter(&mut nl, place.ifindex, place.hook).map_err(io::Error::other)
    } else {
        nl.replace_filter(place.ifindex, filter::side(place.hook), &ours(), program.as_fd())
            .map_err(io::Error::other)?;
        pins::remove_link(&pin)
    }
}

/// Attaches a program in a device's driver, or detaches ours.
pub(crate) fn set_xdp(root: &Path, ifindex: u32, program: Option<&OwnedFd>) -> io::Result<()> {
    let pin = pins::xdp(root, ifindex);
    let Some(program) = program else { return pins::remove_link(&pin) };
    fs::create_dir_all(pins::uplinks(root))?;
    link::put_by(&pin, ifindex, program, || sys::xdp_link_create(program, ifindex))
}

/// Takes our programs off all devices but these.
pub(crate) fn retain(root: &Path, ifindexes: &[u32]) -> io::Result<()> {
    let kept: Vec<_> = ifindexes
        .iter()
        .flat_map(|index| Hook::ALL.map(|hook| pins::uplink(root, *index, hook)))
        .chain(ifindexes.iter().map(|index| pins::xdp(root, *index)))
        .collect();
    for pin in pins::entries(&pins::uplinks(root))?.iter().filter(|pin| !kept.contains(pin)) {
        pins::remove_link(pin)?;
    }
    let mut nl = Netlink::open().map_err(io::Error::other)?;
    for link in nl.links().map_err(io::Error::other)? {
        if !ifindexes.contains(&link.index) && !pins::is_for_pods(&link.name) {
            Hook::ALL
                .into_iter()
                .try_for_each(|hook| remove_filter(&mut nl, link.index, hook))
                .map_err(io::Error::other)?;
        }
    }
    Ok(())
}

fn remove_filter(nl: &mut Netlink, ifindex: u32, hook: Hook) -> netlink::Result<()> {
    if nl.filters(ifindex, filter::side(hook))?.contains(&ours()) {
        nl.delete_filter_if_exists(ifindex, filter::side(hook), &ours())?;
    }
    Ok(())
}

/// An unusual handle, because a filter replaces whatever has the same.
fn ours() -> Filter {
    Filter { priority: 1, handle: 0xca5e, name: "causeway-uplink".to_owned() }
}

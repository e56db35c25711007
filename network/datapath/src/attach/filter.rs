//! clsact filters. The interface holds them, so they need no pin and go with it.

use super::place::Place;
use crate::{pins::SHARED_DEVICES, sys::Hook};
use netlink::{Filter, FilterSide, Netlink};
use std::{
    io,
    os::fd::{AsFd, OwnedFd},
};

/// Where our filter is on each side of an interface: always the same place, so that a restart replaces it. The first
/// priority, as Cilium's `--bpf-filter-priority` has it, because a filter before ours could let packets past the policy.
const PRIORITY: u16 = 1;
const HANDLE: u16 = 1;
/// What our filters are called, by which they are told from others' at the same place.
const NAME: &str = "causeway";

pub(super) fn put(place: &Place, program: &OwnedFd) -> io::Result<()> {
    let mut nl = open()?;
    nl.replace_filter(place.ifindex, side(place.hook), &ours(), program.as_fd()).map_err(io::Error::other)
}

/// Removes our filter from one side of an interface that goes on forwarding. The queueing discipline stays, and goes with the
/// interface: the kernel stops an interface's queues while it adds or removes one, and drops what is sent meanwhile.
pub(super) fn remove(ifindex: u32, hook: Hook) -> io::Result<()> {
    let mut nl = open()?;
    let there = nl.filters(ifindex, side(hook)).map_err(io::Error::other)?.contains(&ours());
    if there {
        nl.delete_filter_if_exists(ifindex, side(hook), &ours()).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Removes our filters from both sides of an interface that may be gone, and the queueing discipline if they were the last
/// ones in it.
pub(super) fn remove_from(interface: &str) -> io::Result<()> {
    let mut nl = open()?;
    let Some(link) = nl.find_link(interface).map_err(io::Error::other)? else { return Ok(()) };
    remove_both(&mut nl, link.index).map(drop).map_err(io::Error::other)
}

/// Removes all filters of ours from the namespace; how many there were.
pub(crate) fn remove_all() -> io::Result<usize> {
    let mut nl = open()?;
    let mut removed = 0;
    for link in candidates(&mut nl).map_err(io::Error::other)? {
        removed += remove_both(&mut nl, link.index).map_err(io::Error::other)?;
    }
    Ok(removed)
}

/// Where our filters are.
pub(super) fn places() -> io::Result<Vec<Place>> {
    find(&mut open()?).map_err(io::Error::other)
}

fn find(nl: &mut Netlink) -> netlink::Result<Vec<Place>> {
    let mut places = Vec::new();
    for link in candidates(nl)? {
        for hook in Hook::ALL {
            if nl.filters(link.index, side(hook))?.contains(&ours()) {
                places.push(Place { interface: link.name.clone(), ifindex: link.index, hook });
            }
        }
    }
    Ok(places)
}

fn remove_both(nl: &mut Netlink, ifindex: u32) -> netlink::Result<usize> {
    let mut removed = 0;
    for hook in &Hook::ALL {
        if nl.filters(ifindex, side(*hook))?.contains(&ours()) {
            removed += usize::from(nl.delete_filter_if_exists(ifindex, side(*hook), &ours())?);
        }
    }
    // Without a filter of ours the queueing discipline may be somebody else's.
    if removed > 0 && !nl.has_filters(ifindex)? {
        nl.delete_clsact_if_exists(ifindex)?;
    }
    Ok(removed)
}

/// The interfaces that may have our filters.
fn candidates(nl: &mut Netlink) -> netlink::Result<Vec<netlink::Link>> {
    let mut links = nl.links()?;
    links.retain(|link| link.is_pair() || SHARED_DEVICES.contains(&link.name.as_str()));
    Ok(links)
}

fn ours() -> Filter {
    Filter { priority: PRIORITY, handle: HANDLE, name: NAME.to_owned() }
}

pub(super) fn side(hook: Hook) -> FilterSide {
    match hook {
        Hook::Ingress => FilterSide::Ingress,
        Hook::Egress => FilterSide::Egress,
    }
}

fn open() -> io::Result<Netlink> {
    Netlink::open().map_err(io::Error::other)
}

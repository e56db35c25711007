//! tcx links and their pins.

use super::place::Place;
use crate::{pins, sys};
use std::{fs, io, os::fd::OwnedFd, path::Path};

/// Puts `program` into the pinned link if that still holds on to the same interface, otherwise makes a new link.
pub(super) fn put(pin: &Path, place: &Place, program: &OwnedFd) -> io::Result<()> {
    put_by(pin, place.ifindex, program, || sys::link_create(program, place.ifindex, place.hook))
}

/// The same for any kind of link at an interface.
pub(super) fn put_by(
    pin: &Path,
    ifindex: u32,
    program: &OwnedFd,
    create: impl FnOnce() -> io::Result<OwnedFd>,
) -> io::Result<()> {
    match sys::object_get(pin) {
        Ok(link) => {
            if sys::link_info(&link)?.ifindex == ifindex {
                return sys::link_update(&link, program);
            }
            // The interface went and took the link's hold with it.
            fs::remove_file(pin)?;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let link = create()?;
    sys::object_pin(&link, pin)
}

/// The places of all pinned links. A pin whose interface is gone is removed.
pub(super) fn places(root: &Path) -> io::Result<Vec<Place>> {
    let mut places = Vec::new();
    for pinned in pins::pinned_links(root)? {
        match sys::link_info(sys::object_get(&pinned.path)?)?.ifindex {
            0 => fs::remove_file(&pinned.path)?,
            ifindex => places.push(Place { interface: pinned.interface, ifindex, hook: pinned.hook }),
        }
    }
    Ok(places)
}

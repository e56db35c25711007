//! Programs at interfaces: by tcx links where the kernel has them, otherwise as clsact filters.
//!
//! ```text
//!   Attachment::Tcx     a link per hook, pinned below `links/`    Linux 6.6
//!   Attachment::Clsact  a filter per hook, held by the interface  every kernel; --enable-tcx=false
//! ```
//! Both replace a program in one step. An agent that changes from one to the other attaches first and detaches then. In
//! between a hook has two programs, but a packet meets one of them: tcx comes first, and goes on to clsact only after
//! `TCX_NEXT`, which only the programs at [`uplink`]s return.

mod filter;
mod link;
mod place;
pub(crate) mod uplink;

use crate::{
    pins::{self, SHARED_DEVICES},
    sys::Hook,
};
use std::{
    collections::BTreeSet,
    fmt, io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};

pub(crate) use filter::remove_all as remove_filters;
pub(crate) use place::Place;

/// How programs are attached to interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment {
    /// tcx links.
    Tcx,
    /// clsact filters, because the user chose them with `--enable-tcx=false`.
    Clsact,
    /// clsact filters, because the kernel has no tcx.
    ClsactForLackOfTcx,
}

/// Attaches and detaches in the calling thread's network namespace, with pins below a root.
#[derive(Clone, Debug)]
pub(crate) struct Attacher {
    root: PathBuf,
    attachment: Attachment,
}

// === impl Attachment ===

impl Attachment {
    /// What a node uses that wants tcx, or not, on a kernel that has it, or not.
    pub(crate) fn choose(wants_tcx: bool, has_tcx: bool) -> Self {
        match (wants_tcx, has_tcx) {
            (true, true) => Self::Tcx,
            (true, false) => Self::ClsactForLackOfTcx,
            (false, _) => Self::Clsact,
        }
    }
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcx => "tcx links",
            Self::Clsact => "clsact filters (--enable-tcx=false)",
            Self::ClsactForLackOfTcx => "clsact filters (this kernel has no tcx)",
        })
    }
}

// === impl Attacher ===

impl Attacher {
    pub(crate) fn new(root: &Path, attachment: Attachment) -> Self {
        Self { root: root.to_owned(), attachment }
    }

    /// Makes `program` the one that packets meet at a place, whatever was there.
    pub(crate) fn put(&self, place: &Place, program: &OwnedFd) -> io::Result<()> {
        let pin = pins::link(&self.root, &place.interface, place.hook);
        if self.attachment == Attachment::Tcx {
            link::put(&pin, place, program)?;
            filter::remove(place.ifindex, place.hook)
        } else {
            filter::put(place, program)?;
            pins::remove_link(&pin)
        }
    }

    /// Takes our program off one side of an interface.
    pub(crate) fn remove(&self, place: &Place) -> io::Result<()> {
        pins::remove_link(&pins::link(&self.root, &place.interface, place.hook))?;
        filter::remove(place.ifindex, place.hook)
    }

    /// Takes our programs off an interface; one that is gone has none.
    pub(crate) fn take(&self, interface: &str) -> io::Result<()> {
        for hook in Hook::ALL {
            pins::remove_link(&pins::link(&self.root, interface, hook))?;
        }
        filter::remove_from(interface)
    }

    /// Where pods' programs are, by either means. Pins of interfaces that are gone are removed.
    pub(crate) fn pods(&self) -> io::Result<Vec<Place>> {
        let mut places: BTreeSet<Place> = link::places(&self.root)?.into_iter().collect();
        places.extend(filter::places()?);
        let of_node = |place: &Place| SHARED_DEVICES.contains(&place.interface.as_str());
        Ok(places.into_iter().filter(|place| !of_node(place)).collect())
    }
}

//! The node's own devices, at which services are served to the outside and pods are masqueraded.

use crate::{
    Error, MapId, addr,
    attach::{Attachment, Place, uplink},
    kernel::{Kernel, KernelError, Pinned},
    plan::{Rows, apply, difference},
    sys::Hook,
};
use ebpf_abi::{Plain, Uplink};
use model::Prefix;
use netlink::Underlay;
use std::{os::fd::OwnedFd, path::PathBuf, sync::Arc};

/// Dropping it detaches nothing.
pub struct Uplinks {
    root: PathBuf,
    attachment: Attachment,
    /// In the order of [`Hook::ALL`].
    programs: [Arc<OwnedFd>; 2],
    kernel: Pinned,
    /// The devices that have this process's programs.
    attached: Vec<u32>,
}

impl Uplinks {
    pub(crate) fn new(root: PathBuf, attachment: Attachment, programs: [Arc<OwnedFd>; 2]) -> Self {
        Self { kernel: Pinned::new(&root), root, attachment, programs, attached: Vec::new() }
    }

    /// Makes these the devices with our programs. New flows get the addresses that they have now.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn set_devices(&mut self, devices: &[Underlay]) -> Result<(), Error> {
        let row = |device: &Underlay| {
            let uplink =
                Uplink { addr4: device.ipv4.map_or(0, addr::addr4), addr6: device.ipv6.map_or([0; 4], addr::addr6) };
            (device.link.index.as_bytes().to_vec(), uplink.as_bytes().to_vec())
        };
        self.write(MapId::Uplinks, &devices.iter().map(row).collect())?;
        let indexes: Vec<u32> = devices.iter().map(|device| device.link.index).collect();
        if indexes == self.attached {
            return Ok(());
        }
        for Underlay { link, .. } in devices {
            for (hook, program) in Hook::ALL.into_iter().zip(&self.programs) {
                let place = Place { interface: link.name.clone(), ifindex: link.index, hook };
                let attached = uplink::put(&self.root, self.attachment == Attachment::Tcx, &place, program);
                attached.map_err(|source| Error::Attach { interface: place.interface, source })?;
            }
        }
        uplink::retain(&self.root, &indexes).map_err(Error::DetachUplinks)?;
        self.attached = indexes;
        Ok(())
    }

    /// Sets the destinations that pods reach with their own addresses.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn set_not_masqueraded(&mut self, ranges: &[Prefix]) -> Result<(), KernelError> {
        self.write(
            MapId::NoMasquerade,
            &ranges.iter().map(|range| (addr::range_key(0, *range), addr::MEMBER.to_vec())).collect(),
        )
    }

    fn write(&mut self, map: MapId, rows: &Rows) -> Result<(), KernelError> {
        let steps = difference(map, rows, self.kernel.dump(map)?);
        apply(&mut self.kernel, steps.updates)?;
        apply(&mut self.kernel, steps.deletes)
    }
}

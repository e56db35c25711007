//! The node's own devices, at which services are served to the outside and pods are masqueraded.

use crate::{
    Acceleration, Config, Error, MapId, addr,
    attach::{Attachment, Place, uplink},
    kernel::{Kernel, KernelError, Pair, Pinned},
    old_conntrack::{self, OldConntrack},
    plan,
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
    xdp: Option<Arc<OwnedFd>>,
    acceleration: Acceleration,
    kernel: Pinned,
    /// The devices that have this process's programs.
    attached: Vec<u32>,
    old_maps: Vec<Arc<OldConntrack>>,
}

impl Uplinks {
    pub(crate) fn new(
        config: &Config,
        attachment: Attachment,
        programs: [Arc<OwnedFd>; 2],
        xdp: Option<Arc<OwnedFd>>,
        old_maps: Vec<Arc<OldConntrack>>,
    ) -> Self {
        let (root, acceleration) = (config.bpf_root.clone(), config.acceleration);
        Self {
            kernel: Pinned::new(&root),
            root,
            attachment,
            programs,
            xdp,
            acceleration,
            attached: Vec::new(),
            old_maps,
        }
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
        plan::replace(&mut self.kernel, MapId::Uplinks, &devices.iter().map(row).collect())?;
        let indexes: Vec<u32> = devices.iter().map(|device| device.link.index).collect();
        if indexes == self.attached {
            return Ok(());
        }
        old_conntrack::take_over(&self.root, &mut self.old_maps, || {
            for Underlay { link, .. } in devices {
                for (hook, program) in Hook::ALL.into_iter().zip(&self.programs) {
                    let place = Place { interface: link.name.clone(), ifindex: link.index, hook };
                    let attached = uplink::put(&self.root, self.attachment == Attachment::Tcx, &place, program);
                    attached.map_err(|source| Error::Attach { interface: place.interface, source })?;
                }
            }
            uplink::retain(&self.root, &indexes).map_err(Error::DetachUplinks)
        })?;
        self.attached = indexes;
        Ok(())
    }

    /// Sets the destinations that pods reach with their own addresses.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn set_not_masqueraded(&mut self, ranges: &[Prefix]) -> Result<(), KernelError> {
        plan::replace(&mut self.kernel, MapId::NoMasquerade, &ranges.iter().map(exemption).collect())
    }

    /// Adds to them.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn add_not_masqueraded(&mut self, ranges: &[Prefix]) -> Result<(), KernelError> {
        self.kernel.update(MapId::NoMasquerade, &ranges.iter().map(exemption).collect::<Vec<_>>())
    }

    /// Attaches the XDP program to the devices, or takes that of an earlier process off.
    ///
    /// # Errors
    /// [`Error::Xdp`] for the first device that refuses. Its packets take the usual way.
    pub fn accelerate(&self, devices: &[Underlay]) -> Result<(), Error> {
        let attach = |Underlay { link, .. }: &Underlay| {
            uplink::set_xdp(&self.root, link.index, self.xdp.as_deref())
                .map_err(|source| Error::Xdp { interface: link.name.clone(), source })
        };
        let results: Vec<_> = devices.iter().map(attach).collect();
        results.into_iter().filter(|_| self.acceleration != Acceleration::BestEffort).collect()
    }
}

fn exemption(range: &Prefix) -> Pair {
    (addr::range_key(0, *range), addr::MEMBER.to_vec())
}

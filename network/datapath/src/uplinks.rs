//! The node's own devices, at which services are served to the outside and pods are masqueraded.

use crate::{
    Acceleration, Config, Error, MapId, addr,
    attach::{Attachment, Place, uplink},
    devices::Devices,
    hooks::Hooks,
    kernel::{Kernel, KernelError, Pair, Pinned},
    load,
    old_conntrack::{self, OldConntrack},
    plan,
    sys::Hook,
};
use ebpf_abi::{AtDevice, ConfigCell, LpmKey, Plain};
use model::Prefix;
use netlink::Netlink;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::fd::OwnedFd,
    sync::Arc,
};

/// A device that faces a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uplink {
    pub index: u32,
    pub name: String,
    pub has_ethernet: bool,
    pub is_bridge: bool,
    /// The sources of translated packets, unless [`Sources`] has another.
    pub ipv4: Option<Ipv4Addr>,
    pub ipv6: Option<Ipv6Addr>,
    /// Whether a route leads to a router there.
    pub has_router: bool,
    /// Whether it must take the XDP program, if there is one. Other cards get it if they can.
    pub needs_xdp: bool,
}

/// The source of translated packets, by the index of their device and their destination. The longest range counts.
pub type Sources = BTreeMap<(u32, Prefix), IpAddr>;

/// In the order of [`Hook::ALL`].
type Programs = [Arc<OwnedFd>; 2];

/// Dropping it detaches nothing.
pub struct Uplinks {
    config: Config,
    own_devices: Devices,
    attachment: Attachment,
    programs: Programs,
    /// Loaded when the first such device appears.
    without_ethernet: Option<Programs>,
    xdp: Option<Arc<OwnedFd>>,
    kernel: Pinned,
    /// The devices that have this process's programs; `None` while others may have those of an earlier process.
    attached: Option<BTreeSet<u32>>,
    handover: Handover,
}

/// What is left of an earlier process until the devices have our programs.
#[derive(Default)]
pub(crate) struct Handover {
    pub(crate) old_maps: Vec<Arc<OldConntrack>>,
    /// The other programs, if they change together with these. A request that a device has translated is answered through the
    /// tunnel, so the reply is lost while the two use different maps.
    pub(crate) hooks: Option<Arc<Hooks>>,
}

impl Uplinks {
    pub(crate) fn new(
        config: &Config,
        own_devices: Devices,
        attachment: Attachment,
        programs: Programs,
        xdp: Option<Arc<OwnedFd>>,
        handover: Handover,
    ) -> Self {
        let (kernel, config) = (Pinned::new(&config.bpf_root), config.clone());
        Self {
            config,
            own_devices,
            attachment,
            programs,
            without_ethernet: None,
            xdp,
            kernel,
            attached: None,
            handover,
        }
    }

    /// Makes these the devices with our programs. New flows get the addresses that they have now.
    ///
    /// # Errors
    /// The first refusal of the kernel. The other devices are served all the same.
    pub fn set_devices(&mut self, devices: &[Uplink]) -> Result<(), Error> {
        let row = |device: &Uplink| {
            let (addr4, addr6) = (device.ipv4.map_or(0, addr::addr4), device.ipv6.map_or([0; 4], addr::addr6));
            let value = ebpf_abi::Uplink {
                addr4,
                addr6,
                has_router: device.has_router.into(),
                is_bridge: device.is_bridge.into(),
            };
            (device.index.as_bytes().to_vec(), value.as_bytes().to_vec())
        };
        let written = plan::replace(&mut self.kernel, MapId::Uplinks, &devices.iter().map(row).collect());
        let wanted: BTreeSet<u32> = devices.iter().map(|device| device.index).collect();
        if self.attached.as_ref() != Some(&wanted) {
            self.take_over(devices, &wanted)?;
        }
        written?;
        load::set_cell(&self.config.bpf_root, ConfigCell::HasBridge, devices.iter().any(|it| it.is_bridge).into())
    }

    fn take_over(&mut self, devices: &[Uplink], wanted: &BTreeSet<u32>) -> Result<(), Error> {
        if let Some(hooks) = self.handover.hooks.take() {
            hooks.attach_with(|| self.attach(devices, wanted))?;
            self.handover.old_maps.clear();
            return Ok(());
        }
        let root = self.config.bpf_root.clone();
        let mut old_maps = std::mem::take(&mut self.handover.old_maps);
        let attached = old_conntrack::take_over(&root, &mut old_maps, || self.attach(devices, wanted));
        self.handover.old_maps = old_maps;
        attached
    }

    fn attach(&mut self, devices: &[Uplink], wanted: &BTreeSet<u32>) -> Result<(), Error> {
        let mut attached = self.attached.take().unwrap_or_default();
        attached.retain(|index| wanted.contains(index));
        let mut result = Ok(());
        for device in devices {
            match if attached.contains(&device.index) { Ok(()) } else { self.put(device) } {
                Ok(()) => drop(attached.insert(device.index)),
                // Containers' devices come and go.
                Err(_) if nix::net::if_::if_nametoindex(device.name.as_str()) != Ok(device.index) => {}
                Err(error) => result = result.and(Err(error)),
            }
        }
        uplink::retain(&self.config.bpf_root, &Vec::from_iter(wanted.iter().copied())).map_err(Error::DetachUplinks)?;
        self.attached = Some(attached);
        result
    }

    fn put(&mut self, device: &Uplink) -> Result<(), Error> {
        self.put_programs(device)?;
        let tune = |mut netlink: Netlink| {
            if self.config.big_tcp.is_on() {
                let link = netlink.link(&device.name)?;
                netlink.set_big_tcp(&link, self.config.big_tcp)?;
            }
            if self.config.bandwidth_manager { netlink.ensure_fq(device.index) } else { Ok(()) }
        };
        Netlink::open().and_then(tune).map_err(|source| Error::Device { device: device.name.clone(), source })
    }

    fn put_programs(&mut self, device: &Uplink) -> Result<(), Error> {
        let programs = match &self.without_ethernet {
            _ if device.has_ethernet => &self.programs,
            Some(programs) => programs,
            None => self.without_ethernet.insert(load::load_without_ethernet(&self.config, self.own_devices)?),
        };
        for (hook, program) in Hook::ALL.into_iter().zip(programs) {
            let place = Place { interface: device.name.clone(), ifindex: device.index, hook };
            let attached = uplink::put(&self.config.bpf_root, self.attachment == Attachment::Tcx, &place, program);
            attached.map_err(|source| Error::Attach { interface: place.interface, source })?;
        }
        Ok(())
    }

    /// # Errors
    /// What the kernel refuses.
    pub fn set_sources(&mut self, sources: &Sources) -> Result<(), KernelError> {
        let row = |((device, range), source): (&(u32, Prefix), &IpAddr)| {
            let prefix_len = AtDevice::BITS - addr::host_bits(*range);
            let key = LpmKey { prefix_len, addr: addr::at_device(*device, range.addr()) };
            (key.as_bytes().to_vec(), addr::widen(*source).as_bytes().to_vec())
        };
        plan::replace(&mut self.kernel, MapId::Sources, &sources.iter().map(row).collect())
    }

    /// Tells it of addresses that the node no longer has.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn forget_addresses(&mut self, ips: &[IpAddr]) -> Result<(), KernelError> {
        if ips.is_empty() { Ok(()) } else { crate::nat::delete_datagram_flows_of(&mut self.kernel, ips) }
    }

    /// Sets the sources for which the host's routing rules are asked once more after a translation.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn set_source_rules(&mut self, sources: &[Prefix]) -> Result<(), Error> {
        plan::replace(&mut self.kernel, MapId::SourceRules, &sources.iter().map(member).collect())?;
        load::set_cell(&self.config.bpf_root, ConfigCell::HasSourceRules, u64::from(!sources.is_empty()))
    }

    /// Sets the destinations that pods reach with their own addresses.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn set_not_masqueraded(&mut self, ranges: &[Prefix]) -> Result<(), KernelError> {
        plan::replace(&mut self.kernel, MapId::NoMasquerade, &ranges.iter().map(member).collect())
    }

    /// Adds to them.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn add_not_masqueraded(&mut self, ranges: &[Prefix]) -> Result<(), KernelError> {
        self.kernel.update(MapId::NoMasquerade, &ranges.iter().map(member).collect::<Vec<_>>())
    }

    /// Attaches the XDP program to the devices, or takes that of an earlier process off.
    ///
    /// # Errors
    /// [`Error::Xdp`] for the first device that needs it and refuses. Its packets take the usual way.
    pub fn accelerate(&mut self, devices: &[Uplink]) -> Result<(), Error> {
        let (mut rows, mut result) = (plan::Rows::new(), Ok(()));
        for device in devices {
            let link = Netlink::open().and_then(|mut netlink| netlink.link(&device.name)).ok();
            // A veth takes the program, but loses what that sends unless its peer is prepared.
            let is_wanted = device.needs_xdp || (device.has_ethernet && link.as_ref().is_some_and(|it| !it.is_pair()));
            let program = self.xdp.as_deref().filter(|_| is_wanted);
            match uplink::set_xdp(&self.config.bpf_root, device.index, program) {
                Ok(()) => {
                    let mac = program.and(link).and_then(|link| link.mac);
                    rows.extend(mac.map(|mac| (device.index.as_bytes().to_vec(), [&mac.0[..], &[0; 2]].concat())));
                }
                Err(_) if !device.needs_xdp || self.config.acceleration == Acceleration::BestEffort => {}
                Err(source) => result = result.and(Err(Error::Xdp { interface: device.name.clone(), source })),
            }
        }
        plan::replace(&mut self.kernel, MapId::XdpDevices, &rows)?;
        result
    }
}

fn member(range: &Prefix) -> Pair {
    (addr::range_key(0, *range), addr::MEMBER.to_vec())
}

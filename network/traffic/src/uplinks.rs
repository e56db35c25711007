//! Follows the devices that lead out of the node, and the ranges that are not masqueraded.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use netlink::{Netlink, Underlay};
use tokio::sync::watch;

use super::alarm::Notice;
use super::ip_masq_file;
use super::options::TrafficOptions;
use crate::device_list::means;

/// How often routes are read while no address changes. A large mesh has tens of thousands.
const ROUTES: Duration = Duration::from_secs(60);

/// Which devices lead out.
pub(crate) struct Devices {
    /// `--devices` as it was given. Without it: the default route's device, and the one with the node's address.
    pub(crate) list: Option<String>,
    pub(crate) node_ip: IpAddr,
    /// Is told those that have our programs.
    pub(crate) in_use: watch::Sender<Vec<Underlay>>,
}

pub(super) struct Uplinks {
    kernel: datapath::Uplinks,
    devices: Devices,
    options: TrafficOptions,
    /// The node's addresses when its devices were last set, and when that was.
    known: Option<(Vec<(u32, IpNet)>, Instant)>,
    without_xdp: Option<String>,
}

// === impl Uplinks ===

impl Uplinks {
    pub(super) fn new(kernel: datapath::Uplinks, devices: Devices, options: TrafficOptions) -> Self {
        Self { kernel, devices, options, known: None, without_xdp: None }
    }

    pub(super) fn update(&mut self) -> Result<()> {
        let ranges = self.update_ranges().context("the ranges that are not masqueraded stay as they were");
        self.update_devices().and(ranges)?;
        self.without_xdp
            .as_ref()
            .map_or(Ok(()), |why| Err(Notice(format!("{why}; --bpf-lb-acceleration=best-effort accepts that")).into()))
    }

    fn update_devices(&mut self) -> Result<()> {
        let mut netlink = Netlink::open()?;
        let mut addresses = netlink.addresses(None)?;
        // One of these comes and goes with each pod.
        addresses.retain(|(_, net)| !matches!(net.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()));
        if self.known.as_ref().is_some_and(|(known, at)| *known == addresses && runtime::now() < *at + ROUTES) {
            return Ok(());
        }
        let found = self.devices.find(&mut netlink, &addresses)?;
        let (usable, others): (Vec<_>, Vec<_>) = found.into_iter().partition(|device| device.link.mac.is_some());
        // A device may be without address and routes for a moment. Its programs stay meanwhile.
        ensure!(!usable.is_empty(), "no Ethernet device leads out of this node: name one with --devices");
        self.kernel.set_devices(&usable)?;
        self.devices.in_use.send_replace(usable.clone());
        // Not tried again at once, because a driver may reset its queues for each try.
        self.without_xdp = self.kernel.accelerate(&usable).err().map(|error| runtime::chain(&error));
        let others: Vec<_> = others.into_iter().map(|device| device.link.name).collect();
        ensure!(
            others.is_empty(),
            "nothing is masqueraded or served at {}, which is not Ethernet: leave it out with --devices",
            others.join(", ")
        );
        self.known = Some((addresses, runtime::now()));
        Ok(())
    }

    fn update_ranges(&mut self) -> Result<()> {
        let options = &self.options;
        let mut ranges: Vec<_> =
            options.ipv4_native_routing_cidr.into_iter().chain(options.ipv6_native_routing_cidr).collect();
        if options.enable_ip_masq_agent {
            match ip_masq_file::read(&options.ip_masq_agent_config_path) {
                Ok(listed) => ranges.extend(listed),
                Err(error) => {
                    self.kernel.add_not_masqueraded(&ranges)?;
                    return Err(error);
                }
            }
        }
        Ok(self.kernel.set_not_masqueraded(&ranges)?)
    }
}

// === impl Devices ===

impl Devices {
    fn find(&self, netlink: &mut Netlink, addresses: &[(u32, IpNet)]) -> netlink::Result<Vec<Underlay>> {
        let holders: BTreeSet<u32> =
            addresses.iter().filter(|(_, net)| net.addr() == self.node_ip).map(|(index, _)| *index).collect();
        let mut found = netlink.underlays(|link, has_default_route| {
            let is_meant = match &self.list {
                Some(list) => means(list, &link.name),
                None => has_default_route || holders.contains(&link.index),
            };
            is_meant && link.name != "lo" && !datapath::is_for_pods(&link.name)
        })?;
        // Ports of a bridge or bond have none. Packets would be translated there a second time.
        found.retain(|device| device.ipv4.is_some() || device.ipv6.is_some());
        Ok(found)
    }
}

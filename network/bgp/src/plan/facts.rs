//! What a plan is made from.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use model::bgp::Spec;
use model::{Labels, Node};
use statedb::Snapshot;
use tables::{Device, DeviceAddress, HostRoute, Secret, TrafficObject};

use crate::peer::is_link_local;

pub(crate) struct Facts<'a> {
    pub(crate) node: &'a Node,
    pub(crate) labels: Labels,
    pub(crate) objects: Snapshot<TrafficObject>,
    pub(crate) devices: Snapshot<Device>,
    pub(crate) addresses: Snapshot<DeviceAddress>,
    pub(crate) routes: Snapshot<HostRoute>,
    pub(crate) secrets: Snapshot<Secret>,
    pub(crate) secrets_namespace: &'a str,
    /// The routers that were found, by the index of their device.
    pub(crate) neighbors: BTreeMap<u32, Ipv6Addr>,
}

impl Facts<'_> {
    pub(super) fn spec(&self, kind: &'static str, name: &str) -> Option<&Spec> {
        Some(self.objects.get(&(kind, name.into()))?.bgp()?.1)
    }

    pub(super) fn device(&self, name: &str) -> Result<u32, String> {
        let found = self.devices.iter().find(|device| device.name == name && device.is_up);
        found.map(|device| device.index).ok_or_else(|| format!("the device {name} is missing or down"))
    }

    /// The addresses of a device that others can use, the preferred one first.
    pub(crate) fn addresses_of(&self, name: &str) -> Vec<IpAddr> {
        let device = self.device(name).ok();
        let is_local =
            |ip: IpAddr| ip.is_loopback() || is_link_local(ip) || matches!(ip, IpAddr::V4(ip) if ip.is_link_local());
        let mut all: Vec<_> = self
            .addresses
            .iter()
            .filter(|it| Some(it.device) == device && !it.is_temporary && !is_local(it.ip))
            .collect();
        all.sort_by_key(|it| it.position);
        all.into_iter().map(|it| it.ip).collect()
    }

    pub(super) fn source(&self, name: &str, peer: IpAddr) -> Result<IpAddr, String> {
        let found = self.addresses_of(name).into_iter().find(|ip| ip.is_ipv4() == peer.is_ipv4());
        found.ok_or_else(|| format!("the sourceInterface {name} is down, or has no address of the peer's family"))
    }
}

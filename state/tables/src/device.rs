//! Tables `devices`, `device-addresses`, `routes` and `source-rules`: the node's network as the kernel has it, without
//! the devices of pods and the routes to pods.
//!
//! Written by `traffic`; read by it and by the agent, which derive from them where programs are attached, which sources
//! masquerading takes, and which addresses are the host's.

use std::net::IpAddr;

use model::Prefix;
use statedb::Row;

/// A network device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// Its interface index.
    pub index: u32,
    /// Its name.
    pub name: String,
    /// What its packets look like.
    pub kind: DeviceKind,
    /// Whether it is a port of a bridge or bond, which gets its packets.
    pub is_port: bool,
    /// Whether it is turned on.
    pub is_up: bool,
}

/// What a device's packets look like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeviceKind {
    /// Cards, bonds, VLANs.
    Ethernet,
    /// Ethernet too, but netfilter may have seen them before they arrive.
    Bridge,
    /// They begin with the IP header: tun, WireGuard, PPP.
    Ip,
    /// It has none that come from a network: `lo`, dummy devices, VRFs.
    Internal,
    /// They have another link header.
    Other,
}

/// An address of a device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceAddress {
    /// The device's index.
    pub device: u32,
    /// Its place among the device's addresses. The kernel prefers the first.
    pub position: usize,
    /// The address.
    pub ip: IpAddr,
    /// Its network.
    pub network: Prefix,
    /// Whether new connections may take it as their source, and it stays.
    pub is_lasting: bool,
    /// Whether it is an IPv6 privacy address.
    pub is_temporary: bool,
}

/// One next hop of a route. The order is by table, destination and preference.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostRoute {
    /// The routing table.
    pub table: u32,
    /// Where it leads.
    pub destination: Prefix,
    /// The lowest is preferred.
    pub metric: u32,
    /// The device's index.
    pub device: u32,
    /// The router.
    pub via: Option<IpAddr>,
    /// The source that it names.
    pub source: Option<IpAddr>,
    /// Whether the node itself has the destination. Such routes for the addresses of devices are left out.
    pub is_local: bool,
}

/// A routing rule that chooses a table by the source address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceRule {
    /// The sources.
    pub from: Prefix,
    /// The routing table.
    pub table: u32,
}

impl HostRoute {
    /// The number of the main table.
    pub const MAIN: u32 = 254;
}

impl Row for Device {
    type Key = u32;
    const TABLE: &'static str = "devices";
    const COLUMNS: &'static [&'static str] = &["INDEX", "NAME", "KIND", "PORT", "UP"];

    fn key(&self) -> u32 {
        self.index
    }

    fn cells(&self) -> Vec<String> {
        let kind = format!("{:?}", self.kind).to_lowercase();
        vec![self.index.to_string(), self.name.clone(), kind, self.is_port.to_string(), self.is_up.to_string()]
    }
}

impl Row for DeviceAddress {
    type Key = (u32, usize);
    const TABLE: &'static str = "device-addresses";
    const COLUMNS: &'static [&'static str] = &["DEVICE", "ADDRESS", "LASTING"];

    fn key(&self) -> (u32, usize) {
        (self.device, self.position)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.device.to_string(), format!("{}/{}", self.ip, self.network.bits()), self.is_lasting.to_string()]
    }
}

impl Row for HostRoute {
    type Key = Self;
    const TABLE: &'static str = "routes";
    const COLUMNS: &'static [&'static str] = &["TABLE", "DESTINATION", "METRIC", "DEVICE", "VIA", "SOURCE"];

    fn key(&self) -> Self {
        self.clone()
    }

    fn cells(&self) -> Vec<String> {
        let show = |ip: Option<IpAddr>| ip.map(|ip| ip.to_string()).unwrap_or_default();
        let via = if self.is_local { "local".to_owned() } else { show(self.via) };
        let numbers = [self.table, self.metric, self.device].map(|number| number.to_string());
        let [table, metric, device] = numbers;
        vec![table, self.destination.to_string(), metric, device, via, show(self.source)]
    }
}

impl Row for SourceRule {
    type Key = Self;
    const TABLE: &'static str = "source-rules";
    const COLUMNS: &'static [&'static str] = &["FROM", "TABLE"];

    fn key(&self) -> Self {
        *self
    }

    fn cells(&self) -> Vec<String> {
        vec![self.from.to_string(), self.table.to_string()]
    }
}

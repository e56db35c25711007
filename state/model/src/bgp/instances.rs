//! The speakers of a node, and which CiliumBGPClusterConfig they come from.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use crate::{IpFamily, Labels, Selector};

#[derive(Debug, Clone, PartialEq)]
pub struct ClusterConfig {
    pub nodes: Selector,
    pub instances: Vec<Instance>,
}

/// A speaker with one AS number.
#[derive(Debug, Clone, PartialEq)]
pub struct Instance {
    pub name: String,
    /// A cluster's configuration may leave it to the overrides.
    pub asn: Option<u32>,
    pub router_id: Option<Ipv4Addr>,
    /// Without it, no connections are accepted.
    pub port: Option<u16>,
    pub peers: Vec<Peer>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Peer {
    pub name: String,
    pub address: PeerAddress,
    /// 0 accepts any.
    pub asn: u32,
    /// The name of a CiliumBGPPeerConfig.
    pub config: Option<String>,
    pub local_address: Option<IpAddr>,
    pub local_port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PeerAddress {
    /// A link-local address comes with its device.
    Given(IpAddr, Option<String>),
    DefaultGateway(IpFamily),
    /// Whichever router is at the other end of this device.
    Interface(String),
}

#[derive(Debug, Clone, PartialEq)]
pub struct InstanceOverride {
    pub name: String,
    pub asn: Option<u32>,
    pub router_id: Option<Ipv4Addr>,
    pub port: Option<u16>,
    pub peers: Vec<PeerOverride>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PeerOverride {
    pub name: String,
    pub local_address: Option<IpAddr>,
    pub local_port: Option<u16>,
}

/// The configurations that select a node. The first is in force: that is `holder`, if it still selects the node, so that a new
/// object ends no session.
pub fn select<'a>(
    configs: impl Iterator<Item = (&'a str, &'a ClusterConfig)>,
    labels: &Labels,
    holder: Option<&str>,
) -> Vec<(&'a str, &'a ClusterConfig)> {
    let mut selecting: Vec<_> = configs.filter(|(_, config)| config.nodes.matches(labels)).collect();
    selecting.sort_by_key(|(name, _)| (Some(*name) != holder, *name));
    selecting
}

impl Instance {
    #[must_use]
    pub fn with_overrides(&self, overrides: &[InstanceOverride]) -> Self {
        let mut instance = self.clone();
        let Some(new) = overrides.iter().find(|it| it.name == self.name) else { return instance };
        instance.asn = new.asn.or(self.asn);
        instance.router_id = new.router_id.or(self.router_id);
        instance.port = new.port.or(self.port);
        for peer in &mut instance.peers {
            if let Some(new) = new.peers.iter().find(|it| it.name == peer.name) {
                peer.local_address = new.local_address.or(peer.local_address);
                peer.local_port = new.local_port.or(peer.local_port);
            }
        }
        instance
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Given(ip, None) => write!(f, "{ip}"),
            Self::Given(ip, Some(device)) => write!(f, "{ip}%{device}"),
            Self::DefaultGateway(family) => write!(f, "the {family} default gateway"),
            Self::Interface(device) => write!(f, "the router at {device}"),
        }
    }
}

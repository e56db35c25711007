//! All that a session needs to know. If any of it changes, the session starts anew.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};
use std::sync::Arc;

use ipnet::IpNet;
use model::{IpFamily, Prefix};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PeerId {
    pub(crate) instance: Arc<str>,
    pub(crate) name: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) id: PeerId,
    pub(crate) local_asn: u32,
    pub(crate) router_id: Ipv4Addr,
    /// Where its own connections are accepted.
    pub(crate) listen_port: Option<u16>,
    /// 0 accepts any.
    pub(crate) asn: u32,
    pub(crate) address: Address,
    pub(crate) port: u16,
    pub(crate) local_address: Option<IpAddr>,
    pub(crate) local_port: Option<u16>,
    /// The name of its CiliumBGPPeerConfig. Peers with the same one get the same routes.
    pub(crate) group: Arc<str>,
    pub(crate) connect_retry_secs: u32,
    pub(crate) hold_secs: u16,
    pub(crate) keepalive_secs: u16,
    pub(crate) restart_secs: Option<u16>,
    pub(crate) multihop: u8,
    /// Each with the number of prefixes that ends the session.
    pub(crate) families: BTreeMap<Afi, Option<u32>>,
    #[serde(skip)]
    pub(crate) password: Option<Password>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Address {
    pub(crate) ip: IpAddr,
    /// The index of the device, for a link-local address; else 0.
    pub(crate) scope: u32,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Password(pub(crate) Vec<u8>);

/// An address family. All routes are unicast.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Afi {
    Ipv4,
    Ipv6,
}

impl Address {
    pub(crate) fn of(address: SocketAddr) -> Self {
        Self { ip: address.ip(), scope: if let SocketAddr::V6(address) = address { address.scope_id() } else { 0 } }
    }

    pub(crate) fn at(self, port: u16) -> SocketAddr {
        match self.ip {
            IpAddr::V4(ip) => (ip, port).into(),
            IpAddr::V6(ip) => SocketAddrV6::new(ip, port, 0, self.scope).into(),
        }
    }

    /// Where a socket for this peer is bound.
    pub(crate) fn source(self, local: Option<IpAddr>, port: u16) -> SocketAddr {
        Self { ip: local.unwrap_or(Afi::of(self.ip).unspecified()), ..self }.at(port)
    }
}

impl Afi {
    pub(crate) const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    pub(crate) fn of(ip: IpAddr) -> Self {
        IpFamily::of(ip).into()
    }

    pub(crate) fn unspecified(self) -> IpAddr {
        if self == Self::Ipv4 { [0u8; 4].into() } else { [0u8; 16].into() }
    }
}

impl From<IpFamily> for Afi {
    fn from(family: IpFamily) -> Self {
        if family == IpFamily::Ipv4 { Self::Ipv4 } else { Self::Ipv6 }
    }
}

impl fmt::Display for Afi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Ipv4 { "ipv4" } else { "ipv6" })
    }
}

impl fmt::Display for PeerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.instance, self.name)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

pub(crate) fn net(prefix: Prefix) -> IpNet {
    IpNet::new_assert(prefix.addr(), prefix.bits())
}

pub(crate) fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

#[cfg(test)]
impl Peer {
    /// We are 10.0.0.2 in AS 65001, and the peer is 10.0.0.1 in AS 65000.
    pub(crate) fn example() -> Self {
        Self {
            id: PeerId { instance: "one".into(), name: "tor".into() },
            local_asn: 65001,
            router_id: [10, 0, 0, 2].into(),
            listen_port: None,
            asn: 65000,
            address: Address { ip: [10, 0, 0, 1].into(), scope: 0 },
            port: 179,
            local_address: None,
            local_port: None,
            group: "tor".into(),
            connect_retry_secs: 120,
            hold_secs: 90,
            keepalive_secs: 30,
            restart_secs: None,
            multihop: 1,
            families: Afi::ALL.map(|afi| (afi, None)).into(),
            password: None,
        }
    }
}

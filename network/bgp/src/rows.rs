//! The tables of this crate.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use ipnet::IpNet;
use statedb::{Row, Snapshot};

use crate::bfd;
use crate::message::{Attributes, Path};
use crate::peer::{Afi, Peer, PeerId};

/// Table `bgp-peers`. Each session writes its own row, and `speaker` those of peers that cannot have one.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PeerRow {
    pub(crate) id: PeerId,
    pub(crate) local_asn: u32,
    pub(crate) asn: u32,
    pub(crate) peer: Option<Arc<Peer>>,
    pub(crate) state: &'static str,
    pub(crate) error: String,
    pub(crate) established: Option<Established>,
    pub(crate) bfd: Option<bfd::State>,
    /// Whether `bgp-received` has all routes of the peer, or it has had enough time to send them.
    pub(crate) is_settled: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Established {
    pub(crate) since: Instant,
    pub(crate) at: SystemTime,
    pub(crate) peer_asn: u32,
    pub(crate) hold_secs: u16,
    pub(crate) keepalive_secs: u16,
    /// With our next hop.
    pub(crate) families: BTreeMap<Afi, Option<IpAddr>>,
    pub(crate) is_graceful: bool,
    pub(crate) has_overflowed: bool,
}

/// Table `bgp-advertised`: the routes for the peers of each CiliumBGPPeerConfig.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct AdvertisedRoute {
    pub(crate) group: Arc<str>,
    pub(crate) prefix: IpNet,
    pub(crate) attributes: Arc<Attributes>,
}

/// Table `bgp-received`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ReceivedRoute {
    pub(crate) peer: PeerId,
    pub(crate) prefix: IpNet,
    pub(crate) path: Arc<Path>,
}

/// Table `bgp-imported`: what became of the received routes that a filter admits.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ImportedRoute {
    pub(crate) peer: PeerId,
    pub(crate) prefix: IpNet,
    /// Why the kernel does not have it.
    pub(crate) refusal: Option<String>,
}

impl AdvertisedRoute {
    pub(crate) fn of<'a>(all: &'a Snapshot<Self>, group: &'a str, afi: Afi) -> impl Iterator<Item = &'a Self> {
        all.range(move |(other, prefix)| (&**other, Afi::of(prefix.addr())).cmp(&(group, afi))).map(|row| &**row)
    }
}

impl Row for PeerRow {
    type Key = PeerId;
    const TABLE: &'static str = "bgp-peers";
    const COLUMNS: &'static [&'static str] = &["PEER", "STATE", "ERROR"];

    fn key(&self) -> PeerId {
        self.id.clone()
    }

    fn cells(&self) -> Vec<String> {
        vec![self.id.to_string(), self.state.to_owned(), self.error.clone()]
    }
}

impl Row for AdvertisedRoute {
    type Key = (Arc<str>, IpNet);
    const TABLE: &'static str = "bgp-advertised";
    const COLUMNS: &'static [&'static str] = &["PEER-CONFIG", "PREFIX"];

    fn key(&self) -> Self::Key {
        (Arc::clone(&self.group), self.prefix)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.group.to_string(), self.prefix.to_string()]
    }
}

impl Row for ReceivedRoute {
    type Key = (PeerId, IpNet);
    const TABLE: &'static str = "bgp-received";
    const COLUMNS: &'static [&'static str] = &["PEER", "PREFIX", "NEXT-HOP"];

    fn key(&self) -> Self::Key {
        (self.peer.clone(), self.prefix)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.peer.to_string(), self.prefix.to_string(), self.path.next_hop.to_string()]
    }
}

impl Row for ImportedRoute {
    type Key = (PeerId, IpNet);
    const TABLE: &'static str = "bgp-imported";
    const COLUMNS: &'static [&'static str] = &["PEER", "PREFIX", "REFUSAL"];

    fn key(&self) -> Self::Key {
        (self.peer.clone(), self.prefix)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.peer.to_string(), self.prefix.to_string(), self.refusal.clone().unwrap_or_default()]
    }
}

//! What our OPEN offers, and what both OPENs together mean.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::LocalAddresses;
use crate::message::{Dialect, Notification, Open, Restart};
use crate::peer::{Afi, Peer};

#[derive(Debug)]
pub(in crate::session) struct Agreement {
    pub(in crate::session) peer_asn: u32,
    pub(in crate::session) dialect: Dialect,
    /// 0: no timers.
    pub(in crate::session) hold_secs: u16,
    pub(in crate::session) keepalive_secs: u16,
    /// The families of both sides, with our next hop. Without one, nothing is advertised.
    pub(in crate::session) families: BTreeMap<Afi, Option<IpAddr>>,
    /// The peer's terms, if both sides want graceful restart.
    pub(in crate::session) restart: Option<Restart>,
    /// The families that we have not sent completely yet.
    pub(super) unsent: BTreeSet<Afi>,
    /// Those that the peer has not.
    pub(in crate::session) awaited: BTreeSet<Afi>,
    /// Whether routes of the peer were dropped for their number.
    pub(in crate::session) has_overflowed: bool,
}

pub(super) fn our_open(peer: &Peer, is_restarting: bool) -> Open {
    // The kernel forwards without the agent.
    let kept = peer.families.keys().map(|afi| (*afi, true)).collect();
    Open {
        asn: peer.local_asn,
        hold_secs: peer.hold_secs,
        id: peer.router_id,
        has_wide_asns: true,
        families: peer.families.keys().copied().collect(),
        has_extended_next_hop: peer.address.ip.is_ipv6() && peer.families.contains_key(&Afi::Ipv4),
        restart: peer.restart_secs.map(|secs| Restart { has_restarted: is_restarting, secs, families: kept }),
    }
}

impl Agreement {
    /// An error has what to tell the peer, and what to tell people.
    pub(super) fn new(peer: &Peer, open: &Open, local: LocalAddresses) -> Result<Self, (Notification, String)> {
        if open.asn == 0 || (peer.asn != 0 && open.asn != peer.asn) {
            return Err((
                Notification::BAD_PEER_AS,
                format!("the peer is in AS {}, but peerASN is {}", open.asn, peer.asn),
            ));
        }
        let is_internal = open.asn == peer.local_asn;
        if is_internal && open.id == peer.router_id {
            let why = format!("the peer has our router ID {}: set another in a CiliumBGPNodeConfigOverride", open.id);
            return Err((Notification::BAD_IDENTIFIER, why));
        }
        let next_hop = |afi: Afi| match Afi::of(local.own) {
            own if own == afi || (own == Afi::Ipv6 && open.has_extended_next_hop) => Some(local.own),
            _ => local.other,
        };
        let common = open.families.iter().filter(|afi| peer.families.contains_key(afi));
        let families: BTreeMap<_, _> = common.map(|afi| (*afi, next_hop(*afi))).collect();
        if families.is_empty() {
            let why = "the peer has none of the families of the CiliumBGPPeerConfig".to_owned();
            return Err((Notification::UNSUPPORTED_CAPABILITY, why));
        }
        let hold_secs = peer.hold_secs.min(open.hold_secs);
        Ok(Self {
            peer_asn: open.asn,
            dialect: Dialect { has_wide_asns: open.has_wide_asns, is_internal },
            hold_secs,
            keepalive_secs: peer.keepalive_secs.min(hold_secs / 3),
            restart: open.restart.clone().filter(|_| peer.restart_secs.is_some()),
            unsent: families.keys().copied().collect(),
            awaited: families.keys().copied().collect(),
            has_overflowed: false,
            families,
        })
    }

    pub(super) fn hold_until(&self, now: Instant) -> Option<Instant> {
        (self.hold_secs > 0).then(|| now + Duration::from_secs(self.hold_secs.into()))
    }
}

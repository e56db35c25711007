//! What the API, the metrics and the alarms say of the peers and their routes.

use std::time::Instant;

use api::{BgpFamily, BgpGracefulRestart, BgpPeer, BgpRoute};
use model::bgp::Family;
use statedb::{Reader, Snapshot, Watch};

use crate::bfd;
use crate::peer::Afi;
use crate::rows::{AdvertisedRoute, ImportedRoute, PeerRow, ReceivedRoute};

/// The speaker, for those who ask about it.
#[derive(Clone)]
pub struct State {
    pub(crate) peers: Reader<PeerRow>,
    pub(crate) advertised: Reader<AdvertisedRoute>,
    pub(crate) received: Reader<ReceivedRoute>,
    pub(crate) imported: Reader<ImportedRoute>,
}

/// Which routes are asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteTable {
    /// Those that peers have got.
    Advertised,
    /// Those that they would get with a session.
    Available,
    /// Those that they have sent.
    Received,
}

impl State {
    /// One of these wakes when [`Self::peers`] changes.
    pub fn watches(&self) -> [Watch; 3] {
        [self.peers.watch(), self.advertised.watch(), self.received.watch()]
    }

    /// All configured peers.
    pub fn peers(&self, now: Instant) -> Vec<BgpPeer> {
        self.peers.snapshot().iter().map(|row| self.peer(row, now)).collect()
    }

    /// The routes of all peers.
    pub fn routes(&self, table: RouteTable) -> Vec<BgpRoute> {
        let (advertised, received, imported) =
            (self.advertised.snapshot(), self.received.snapshot(), self.imported.snapshot());
        let mut routes = Vec::new();
        for (row, peer) in self.peers.snapshot().iter().filter_map(|row| Some((row, row.peer.as_ref()?))) {
            let (router_asn, neighbor) = (peer.local_asn, peer.address.ip.to_string());
            let base = BgpRoute { router_asn, peer: row.id.name.to_string(), neighbor, ..BgpRoute::default() };
            if table == RouteTable::Received {
                routes.extend(received.range(|(id, _)| id.cmp(&row.id)).map(|route| {
                    BgpRoute {
                        prefix: route.prefix.to_string(),
                        next_hop: route
                            .path
                            .link_local
                            .filter(|_| route.path.next_hop.is_unspecified())
                            .map_or(route.path.next_hop, Into::into)
                            .to_string(),
                        as_path: route.path.as_path.clone(),
                        local_preference: route.path.local_preference,
                        status: match imported.get(&(row.id.clone(), route.prefix)).map(|it| &it.refusal) {
                            None => "not imported".to_owned(),
                            Some(None) => "installed".to_owned(),
                            Some(Some(why)) => format!("refused: {why}"),
                        },
                        ..base.clone()
                    }
                }));
                continue;
            }
            for afi in
                peer.families.keys().filter(|afi| table == RouteTable::Available || row.next_hop(**afi).is_some())
            {
                routes.extend(AdvertisedRoute::of(&advertised, &peer.group, *afi).map(|route| {
                    let standard =
                        route.attributes.communities.iter().map(|it| format!("{}:{}", it >> 16, it & 0xffff));
                    let large = route.attributes.large_communities.iter().map(|[a, b, c]| format!("{a}:{b}:{c}"));
                    BgpRoute {
                        prefix: route.prefix.to_string(),
                        next_hop: row.next_hop(*afi).map(|ip| ip.to_string()).unwrap_or_default(),
                        communities: standard.chain(large).collect(),
                        local_preference: route.attributes.local_preference.filter(|_| row.peer_asn() == row.local_asn),
                        ..base.clone()
                    }
                }));
            }
        }
        routes
    }

    fn peer(&self, row: &PeerRow, now: Instant) -> BgpPeer {
        let mut report = BgpPeer {
            instance: row.id.instance.to_string(),
            name: row.id.name.to_string(),
            local_asn: row.local_asn,
            peer_asn: row.peer_asn(),
            session_state: row.state.to_owned(),
            last_error: row.error.clone(),
            bfd_state: row.bfd.map(bfd::State::as_str).unwrap_or_default().to_owned(),
            ..BgpPeer::default()
        };
        let Some(peer) = &row.peer else { return report };
        if let Some(session) = &row.established {
            report.uptime_nanoseconds = now.saturating_duration_since(session.since).as_nanos() as u64;
            report.established_time = format!("{:.0}", jiff::Timestamp::try_from(session.at).unwrap_or_default());
            (report.applied_hold_time_seconds, report.applied_keep_alive_time_seconds) =
                (session.hold_secs, session.keepalive_secs);
        }
        let (advertised, received, imported) =
            (self.advertised.snapshot(), self.received.snapshot(), self.imported.snapshot());
        let family = |afi: &Afi| {
            let place = |(id, prefix): &(_, ipnet::IpNet)| (id, Afi::of(prefix.addr())).cmp(&(&row.id, *afi));
            BgpFamily {
                afi: afi.to_string(),
                safi: "unicast".to_owned(),
                received: received.range(place).count(),
                accepted: imported.range(place).filter(|it| it.refusal.is_none()).count(),
                advertised: row
                    .next_hop(*afi)
                    .map_or(0, |_| AdvertisedRoute::of(&advertised, &peer.group, *afi).count()),
            }
        };
        BgpPeer {
            peer_address: peer.address.ip.to_string(),
            peer_port: peer.port,
            configured_hold_time_seconds: peer.hold_secs,
            configured_keep_alive_time_seconds: peer.keepalive_secs,
            connect_retry_time_seconds: peer.connect_retry_secs,
            ebgp_multihop_ttl: peer.multihop,
            tcp_password_enabled: peer.password.is_some(),
            graceful_restart: BgpGracefulRestart {
                enabled: peer.restart_secs.is_some(),
                restart_time_seconds: peer.restart_secs.unwrap_or(0),
                negotiated: row.established.as_ref().is_some_and(|it| it.is_graceful),
            },
            families: peer.families.keys().map(family).collect(),
            ..report
        }
    }
}

impl PeerRow {
    /// What people should know of a peer that has a task, as the end of a sentence.
    pub(crate) fn problem(&self, routes: &Snapshot<AdvertisedRoute>) -> Option<String> {
        let peer = self.peer.as_ref()?;
        let Some(session) = &self.established else {
            return (!self.error.is_empty()).then(|| format!("at {} has no session: {}", peer.address.ip, self.error));
        };
        let has_routes = |afi: &&Afi| AdvertisedRoute::of(routes, &peer.group, **afi).next().is_some();
        let unsent = peer.families.keys().filter(has_routes).find(|afi| self.next_hop(**afi).is_none());
        Some(match unsent {
            Some(afi) if session.families.contains_key(afi) => {
                format!("gets no routes of {afi}: the node has no such address to be their next hop")
            }
            Some(afi) => format!(
                "gets no routes of {afi}: turn that family on at the router, or take it out of the CiliumBGPPeerConfig"
            ),
            None if self.bfd.is_some_and(|it| it != bfd::State::Up) => {
                "does not answer BFD: turn it on at the router".to_owned()
            }
            None if peer.restart_secs.is_some() && !session.is_graceful => {
                "drops this node's routes while the agent restarts: turn graceful restart on at the router".to_owned()
            }
            None if session.has_overflowed => {
                format!("has sent more than {} prefixes of one family; the rest is ignored", Family::MAX_PREFIXES)
            }
            None => return None,
        })
    }

    fn next_hop(&self, afi: Afi) -> Option<std::net::IpAddr> {
        *self.established.as_ref()?.families.get(&afi)?
    }

    fn peer_asn(&self) -> u32 {
        self.established.as_ref().map_or(self.asn, |session| session.peer_asn)
    }
}

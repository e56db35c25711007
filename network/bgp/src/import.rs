//! Gives the kernel the received routes that a filter admits.
//!
//! They never take traffic from a route that the node has otherwise, be it the host's or the mesh's: a prefix within such a
//! route is refused, and their metric puts a default route behind the host's.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use model::Prefix;
use model::bgp::ImportRule;
use netlink::{Netlink, TableRoute};
use statedb::{Reader, Row, Snapshot, Writer};
use tables::{DeviceAddress, NodeRow};
use tokio::sync::watch;

use crate::peer::{PeerId, is_link_local};
use crate::rows::{ImportedRoute, PeerRow, ReceivedRoute};

/// The kernel drops routes without a word when their device goes down.
const COMPARE: Duration = Duration::from_secs(2);
/// The pause after a round is this many times as long as the round.
const SHARE: u32 = 5;

pub(crate) type Filters = BTreeMap<PeerId, Vec<ImportRule>>;
/// A device, and a router on it.
type Hop = (u32, IpAddr);

pub(crate) struct Inputs {
    /// `None` until the objects are known.
    pub(crate) filters: watch::Receiver<Option<Filters>>,
    pub(crate) peers: Reader<PeerRow>,
    pub(crate) received: Reader<ReceivedRoute>,
    pub(crate) addresses: Reader<DeviceAddress>,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) imported: Writer<ImportedRoute>,
}

struct Round {
    filters: Filters,
    received: Snapshot<ReceivedRoute>,
    peers: Snapshot<PeerRow>,
    addresses: Snapshot<DeviceAddress>,
}

/// The peers from which each route in the kernel has come. Those of an earlier agent are missing.
type Sources = BTreeMap<IpNet, Vec<PeerId>>;

/// Runs until the future is dropped.
pub(crate) async fn run(mut inputs: Inputs) {
    let (mut received, mut peers, mut nodes) = (inputs.received.watch(), inputs.peers.watch(), inputs.nodes.watch());
    let mut sources = Sources::new();
    loop {
        let (filters, began) = (inputs.filters.borrow_and_update().clone(), runtime::now());
        let mut is_active = false;
        if let Some(filters) = filters {
            is_active = !filters.is_empty();
            // In this order: a peer is marked as unsettled before its routes go, and as settled after they have come.
            let (before, received, after) =
                (inputs.peers.snapshot(), inputs.received.snapshot(), inputs.peers.snapshot());
            if before.revision() != after.revision() {
                continue;
            }
            let round = Round { filters, received, peers: after, addresses: inputs.addresses.snapshot() };
            let done = tokio::task::spawn_blocking(move || (round.apply(&mut sources), sources)).await;
            let result;
            (result, sources) = done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            match result {
                Ok(rows) => inputs.imported.write(|txn| {
                    let keys: BTreeSet<_> = rows.iter().map(Row::key).collect();
                    txn.retain(|row| keys.contains(&row.key()));
                    rows.into_iter().for_each(|row| _ = txn.upsert(row));
                }),
                Err(error) => {
                    tracing::warn!(%error, "cannot update the routes that were learnt by BGP; will retry");
                    is_active = true;
                }
            }
        }
        runtime::sleep((runtime::now() - began) * SHARE).await;
        tokio::select! {
            Ok(()) = inputs.filters.changed() => {}
            () = received.changed(), if is_active => {}
            () = peers.changed(), if is_active => {}
            () = nodes.changed(), if is_active => {}
            () = runtime::sleep(COMPARE), if is_active => {}
            else => std::future::pending().await,
        }
    }
}

impl Round {
    fn apply(&self, sources: &mut Sources) -> netlink::Result<Vec<ImportedRoute>> {
        let mut netlink = Netlink::open()?;
        let (mut present, mut others) = (BTreeMap::<IpNet, BTreeSet<Hop>>::new(), BTreeSet::new());
        for row in netlink.routes_of_all_tables()?.into_iter().filter(|row| row.table == TableRoute::MAIN) {
            match row.route.via.filter(|_| row.is_learned()) {
                Some(via) => drop(present.entry(row.route.destination).or_default().insert((row.route.link, via))),
                None if row.route.destination.prefix_len() > 0 => drop(others.insert(row.route.destination)),
                None => {}
            }
        }
        let (mut rows, mut earlier) = (Vec::new(), std::mem::take(sources));
        for (prefix, candidates) in self.candidates() {
            let owner = std::iter::successors(Some(prefix), IpNet::supernet).find(|wider| others.contains(wider));
            let hops: Vec<_> = candidates.iter().map(|route| self.hop(route).filter(|_| owner.is_none())).collect();
            let rank = |route: &ReceivedRoute| {
                (std::cmp::Reverse(route.path.local_preference.unwrap_or(100)), route.path.as_path.len())
            };
            let best =
                candidates.iter().zip(&hops).filter(|(_, hop)| hop.is_some()).map(|(route, _)| rank(route)).min();
            let chosen =
                || candidates.iter().zip(&hops).filter(|(route, hop)| hop.is_some() && Some(rank(route)) == best);
            let wanted: BTreeSet<Hop> = chosen().filter_map(|(_, hop)| *hop).collect();
            let mut failure = None;
            if !wanted.is_empty() {
                if present.remove(&prefix).as_ref() != Some(&wanted) {
                    failure = netlink
                        .ensure_learned_route(prefix, &Vec::from_iter(wanted))
                        .err()
                        .map(|error| runtime::chain(&error));
                }
                sources.insert(prefix, chosen().map(|(route, _)| route.peer.clone()).collect());
            } else if present.remove(&prefix).is_some() {
                netlink.delete_learned_route(prefix)?;
            }
            rows.extend(candidates.iter().zip(&hops).map(|(route, hop)| {
                let refusal = match (owner, hop) {
                    (Some(owner), _) => Some(format!("the node has its own route to {owner}")),
                    (_, None) => Some("the next hop is no neighbor of the node".to_owned()),
                    _ if Some(rank(route)) != best => Some("another peer has a better route".to_owned()),
                    _ => failure.clone(),
                };
                ImportedRoute { peer: route.peer.clone(), prefix, refusal }
            }));
        }
        for prefix in present.into_keys() {
            let known = earlier.remove(&prefix);
            if self.may_come_again(prefix, known.as_ref()) {
                sources.extend(known.map(|peers| (prefix, peers)));
            } else {
                netlink.delete_learned_route(prefix)?;
            }
        }
        Ok(rows)
    }

    fn candidates(&self) -> BTreeMap<IpNet, Vec<&ReceivedRoute>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (id, rules) in &self.filters {
            for route in self.received.range(|(peer, _)| peer.cmp(id)).filter(|route| admits(rules, route.prefix)) {
                all.entry(route.prefix).or_default().push(&**route);
            }
        }
        all
    }

    fn hop(&self, route: &ReceivedRoute) -> Option<Hop> {
        let device_at = |ip: IpAddr| {
            let is_own = self.addresses.iter().any(|address| address.ip == ip);
            self.addresses.iter().find(|it| it.network.contains(ip) && !is_own && !ip.is_loopback()).map(|it| it.device)
        };
        let next_hop = route.path.next_hop;
        if let Some(device) = device_at(next_hop).filter(|_| !is_link_local(next_hop)) {
            return Some((device, next_hop));
        }
        let local =
            route.path.link_local.map(IpAddr::from).into_iter().chain([next_hop]).find(|ip| is_link_local(*ip))?;
        let address = self.peers.get(&route.peer)?.peer.as_ref()?.address;
        Some((if address.scope == 0 { device_at(address.ip)? } else { address.scope }, local))
    }

    /// Whether a route that no peer has now is of one whose session has only just begun.
    fn may_come_again(&self, prefix: IpNet, sources: Option<&Vec<PeerId>>) -> bool {
        self.filters.iter().any(|(id, rules)| {
            sources.is_none_or(|all| all.contains(id))
                && admits(rules, prefix)
                && self.peers.get(id).is_none_or(|row| !row.is_settled)
        })
    }
}

fn admits(rules: &[ImportRule], prefix: IpNet) -> bool {
    // An IPv4-mapped prefix would be taken for one of IPv4.
    let plain =
        Prefix::try_new(prefix.addr(), prefix.prefix_len()).ok().filter(|it| it.is_ipv4() == prefix.addr().is_ipv4());
    plain.is_some_and(|prefix| !prefix.addr().is_multicast() && rules.iter().any(|rule| rule.admits(prefix)))
}

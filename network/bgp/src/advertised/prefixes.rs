//! Which prefixes the entries of advertisements select.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use model::bgp::{self, AddressType, Advertised, ServiceAdvertisement};
use model::{Affinity, Backend, BackendState, PodRange, Prefix, Service, Source};
use statedb::{RowRef, Snapshot};
use tables::{Frontend, FrontendKind, IpPool};

use crate::peer::{Afi, net};
use crate::plan::{Entry, Facts};

/// An entry wants a prefix advertised.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    /// Its index.
    pub(crate) entry: usize,
    pub(crate) prefix: IpNet,
    pub(crate) is_incomplete: bool,
}

/// What decides beside a Service whether this node advertises it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Here {
    pub(crate) node: String,
    /// Its pod ranges and its own addresses.
    pub(crate) ranges: Vec<Prefix>,
    pub(crate) replaces_kube_proxy: bool,
    pub(crate) needs_backends: bool,
    pub(crate) has_legacy_origin: bool,
}

/// `of_pools` has the node's ranges that come from CiliumPodIPPools.
pub(crate) fn of_node(
    entries: &[Entry],
    facts: &Facts<'_>,
    of_pools: &[PodRange],
    pools: &Snapshot<IpPool>,
) -> BTreeSet<Claim> {
    let mut claims = BTreeSet::new();
    for (entry, Entry { afi, advertisement, .. }) in entries.iter().enumerate() {
        // The node's row has a range when pods can get addresses from it.
        let ranges = facts.node.pod_cidrs().map(|cidr| (cidr, of_pools.iter().find(|range| range.cidr == cidr)));
        let prefixes: Vec<Prefix> = match &advertisement.what {
            Advertised::PodCidr => ranges.filter(|(_, pool)| pool.is_none()).map(|(cidr, _)| cidr).collect(),
            Advertised::Pools(selector) => {
                let is_selected = |range: &PodRange| match pools.get(&range.pool) {
                    Some(pool) => selector.matches(&pool.labels),
                    // A pool of the operator's options has no object.
                    None => selector.matches(&model::Labels::of_object(
                        &[(IpPool::NAME_LABEL.to_owned(), range.pool.to_string())].into(),
                    )),
                };
                ranges.filter(|(_, pool)| pool.is_some_and(is_selected)).map(|(cidr, _)| cidr).collect()
            }
            Advertised::Interface(name) => facts.addresses_of(name).into_iter().map(Prefix::host).collect(),
            Advertised::Services(_) => continue,
        };
        let prefixes = prefixes.into_iter().filter(|prefix| Afi::from(prefix.family()) == *afi);
        claims.extend(prefixes.map(|prefix| Claim { entry, prefix: net(prefix), is_incomplete: false }));
    }
    claims
}

/// Also returns whether an address is selected that the node does not serve to the outside.
pub(super) fn of_service(
    entries: &[Entry],
    here: &Here,
    service: &Service,
    frontends: &[&RowRef<Frontend>],
) -> (BTreeSet<Claim>, bool) {
    let (mut claims, mut is_unserved, labels) = (BTreeSet::new(), false, service.selectable_labels());
    for (entry, Entry { afi, advertisement, .. }) in entries.iter().enumerate() {
        let Advertised::Services(ServiceAdvertisement { services, addresses, aggregation }) = &advertisement.what
        else {
            continue;
        };
        for frontend in frontends.iter().filter(|it| Afi::of(it.addr.ip) == *afi && services.matches(&labels)) {
            let exposure = &service.traits.exposure;
            let (kind, is_local) = match frontend.kind {
                FrontendKind::LoadBalancer if exposure.class.as_deref().is_none_or(|class| class == bgp::CLASS) => {
                    (AddressType::LoadBalancer, exposure.is_local)
                }
                FrontendKind::ExternalIp => (AddressType::External, exposure.is_local),
                FrontendKind::ClusterIp => (AddressType::Cluster, service.traits.internal_traffic_policy == "Local"),
                _ => continue,
            };
            if !addresses.contains(&kind) || !is_routable(frontend.addr.ip) {
                continue;
            }
            if here.replaces_kube_proxy && frontend.outside.is_none() {
                is_unserved = true;
            } else if here.serves(service, frontend, is_local) {
                // A shorter prefix would go on attracting clients where this Service is withdrawn.
                let length = aggregation[*afi as usize].filter(|_| !is_local && !service.sharing.global);
                let prefix = length
                    .map_or(frontend.addr.ip.into(), |length| IpNet::new_assert(frontend.addr.ip, length).trunc());
                claims.insert(Claim {
                    entry,
                    prefix,
                    is_incomplete: here.has_legacy_origin && kind == AddressType::LoadBalancer,
                });
            }
        }
    }
    (claims, is_unserved)
}

/// Whoever may write a Service could name others, and a router might end the session for them.
fn is_routable(ip: IpAddr) -> bool {
    let is_special = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !(is_special || ip.is_loopback() || ip.is_multicast() || ip.is_unspecified())
}

impl Here {
    fn serves(&self, service: &Service, frontend: &Frontend, is_local: bool) -> bool {
        let is_ready = |backend: &&Backend| backend.state == BackendState::Active;
        let mut ready = match &frontend.outside {
            Some(outside) if outside.is_leaving => return false,
            // The datapath has left out those of other nodes already.
            Some(outside) if is_local => return outside.backends.iter().any(|it| is_ready(&it)),
            Some(outside) => outside.backends.iter().chain(&frontend.draining).filter(is_ready),
            None => frontend.backends.iter().chain(&frontend.draining).filter(is_ready),
        };
        match () {
            () if is_local => ready.any(|backend| self.hosts(backend)),
            // Otherwise routers could not prefer a cluster that has backends.
            () if service.sharing.global && service.sharing.affinity != Affinity::Remote => {
                ready.any(|it| it.source != Source::ClusterMesh)
            }
            () => !(self.needs_backends || service.sharing.global) || ready.next().is_some(),
        }
    }

    fn hosts(&self, backend: &Backend) -> bool {
        let by_address = || self.ranges.iter().any(|range| range.contains(backend.addr.ip));
        backend.source != Source::ClusterMesh
            && backend.place.node.as_ref().map_or_else(by_address, |node| *node == self.node)
    }
}

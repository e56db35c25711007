//! Chooses the backends for each address of a service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::{
    Affinity, Backend, BackendState, ExposedType, Exposure, L3n4Addr, NewDefault, PortProto, Protocol, Service,
    ServicePort, Source,
};
use tables::{BackendSet, Frontend, FrontendKind, Outside, RemoteService, RemoteSlice, SourceRanges};

use crate::Location;
use crate::nearest::nearest;
use crate::port_backends::PortBackends;

/// The most that the frontends of one Service may hold: itself, its backends and its source ranges for each. That is eight
/// times what fits the kernel, because backends that get no new connections are counted too.
const MAX_HELD: usize = 8 << 16;

/// Returns the frontends of a service: one for each address and port. `given` contains the addresses assigned to the
/// service, which are used if it names none. `None` if they are far too many for any node; none is made then.
///
/// - Remote backends are only used if the service is global.
/// - Affinity `none` uses local and remote backends together. `local` uses remote ones only if no local backend is
///   active, and `remote` uses local ones only if no remote backend is healthy.
/// - If the service prefers near backends ([`model::Prefers`]), only those near `here` are used, if there are any.
/// - The traffic policy `Local` leaves only this node's backends: the internal one at cluster IPs, the external one for
///   clients outside.
/// - A backend must have the address family of the frontend, and a port with the same name.
/// - Terminating backends get new connections only if no backend is active (KEP-1669).
/// - Every backend keeps its connections, also one that is not ready or not preferred. UDP has none: its flows stay only with
///   a terminating backend.
pub fn frontends<'a>(
    service: &Service,
    given: &[IpAddr],
    local: impl Iterator<Item = &'a BackendSet>,
    remote: impl Iterator<Item = &'a RemoteService>,
    slices: impl Iterator<Item = &'a RemoteSlice>,
    here: &Location,
) -> Option<Vec<Frontend>> {
    let local: Vec<&Backend> = local.flat_map(|set| &set.backends).collect();
    let remote = remote_backends(service, remote, slices);
    let (backends, exposure) = (PortBackends::new(local.into_iter().chain(&remote)), &service.traits.exposure);
    let ips = if service.wants_address() { given } else { &service.cluster_ips };
    let (mut ports, mut held) = (Vec::new(), 0);
    let is_for_this_node = exposure.only_nodes.as_ref().is_none_or(|nodes| nodes.matches(&here.labels));
    for ip in ips.iter().filter(|_| !service.headless && is_for_this_node) {
        for port in &service.ports {
            let (every, addresses) = (backends.of(ip.is_ipv4(), port), addresses(exposure, *ip, port, here));
            let restricted = addresses.values().filter(|kind| is_guarded(exposure, **kind)).count();
            held += addresses.len() * (1 + every.len()) + restricted * exposure.source_ranges.len();
            if held > MAX_HELD {
                return None;
            }
            ports.push((port, every, addresses));
        }
    }
    let mut frontends = Vec::new();
    for (port, every, addresses) in ports {
        let select = |only_local: bool| {
            let (chosen, terminating) = choose_among(service, &every, only_local, here);
            if port.proto == Protocol::Udp {
                (chosen, terminating)
            } else {
                let others = others(&every, &chosen);
                (chosen, others)
            }
        };
        for (addr, kind) in addresses {
            let is_cluster_ip = kind == FrontendKind::ClusterIp;
            let is_internally_local = is_cluster_ip && service.traits.internal_traffic_policy == "Local";
            let (backends, mut draining) = select(is_internally_local);
            let is_exposed = here.serves_outside && (!is_cluster_ip || here.serves_cluster_ips);
            let outside = (is_exposed && !addr.ip.is_loopback()).then(|| {
                let (backends, leaving) = select(if is_cluster_ip { is_internally_local } else { exposure.is_local });
                if port.proto == Protocol::Udp {
                    draining.extend(leaving);
                    draining.sort_by_key(|backend| backend.addr);
                    draining.dedup();
                }
                Outside {
                    maglev: here.balancing.maglev_for(exposure),
                    // The nodes of another cluster may not be set up for it.
                    returns_directly: here.balancing.returns_directly(exposure, port.proto)
                        && backends.iter().all(|backend| backend.source != Source::ClusterMesh),
                    backends,
                    is_leaving: false,
                }
            });
            let (service, affinity_secs) = (service.name.clone(), service.affinity_secs());
            let source_ranges = source_ranges(exposure, addr.ip, kind, here);
            frontends.push(Frontend {
                addr,
                service,
                backends,
                draining,
                kind,
                affinity_secs,
                source_ranges,
                outside,
                redirect: None,
            });
        }
    }
    Some(frontends)
}

pub(crate) fn remote_backends<'a>(
    service: &Service,
    remote: impl Iterator<Item = &'a RemoteService>,
    slices: impl Iterator<Item = &'a RemoteSlice>,
) -> Vec<Backend> {
    let shared = remote.filter(|row| service.sharing.global && row.service.shared);
    let sliced = slices.filter(|_| service.sharing.global).flat_map(|row| row.slice.to_backends());
    shared.flat_map(|row| row.service.to_backends()).chain(sliced).collect()
}

/// The backends of a port that get new connections, and the terminating ones beside them.
pub(crate) fn choose_among(
    service: &Service,
    every: &[&Backend],
    only_local: bool,
    here: &Location,
) -> (Vec<Backend>, Vec<Backend>) {
    let mut all: Vec<Backend> = every.iter().copied().cloned().collect();
    match only_local {
        true => all.retain(|backend| here.hosts(backend)),
        false => nearest(service.prefers, here, &mut all),
    }
    let (remote, local) = all.into_iter().partition(|backend| backend.source == Source::ClusterMesh);
    split(choose(service.sharing.affinity, local, remote))
}

/// Where a port is served in the family of a cluster IP. An address that is named twice has the more restricted kind.
fn addresses(
    exposure: &Exposure,
    cluster_ip: IpAddr,
    port: &ServicePort,
    here: &Location,
) -> BTreeMap<L3n4Addr, FrontendKind> {
    let mut all = BTreeMap::new();
    let mut add = |kind, ips: &[IpAddr], number| {
        for ip in ips.iter().filter(|ip| ip.is_ipv4() == cluster_ip.is_ipv4()) {
            all.entry(L3n4Addr::new(*ip, number, port.proto)).or_insert(kind);
        }
    };
    if exposure.has(ExposedType::ClusterIp) {
        add(FrontendKind::ClusterIp, &[cluster_ip], port.port);
    }
    // For pods beside kube-proxy too, so that policy sees the backend, and the backend the pod.
    if here.serves_outside || here.defaults.have(NewDefault::BalancersBesideKubeProxy) {
        if exposure.has(ExposedType::LoadBalancer) {
            add(FrontendKind::LoadBalancer, &exposure.load_balancer_ips, port.port);
        }
        add(FrontendKind::ExternalIp, &exposure.external_ips, port.port);
    }
    let node_port = exposure.node_ports.get(&PortProto::new(port.port, port.proto));
    if let Some(node_port) = node_port.filter(|_| here.serves_outside && exposure.has(ExposedType::NodePort)) {
        add(FrontendKind::NodePort, &here.port_addresses(), *node_port);
    }
    all
}

/// Whether the source ranges are for this kind of address.
fn is_guarded(exposure: &Exposure, kind: FrontendKind) -> bool {
    kind == FrontendKind::LoadBalancer || (kind == FrontendKind::ExternalIp && exposure.guards_external_ips)
}

fn source_ranges(exposure: &Exposure, frontend: IpAddr, kind: FrontendKind, here: &Location) -> SourceRanges {
    if !is_guarded(exposure, kind) || exposure.source_ranges.is_empty() {
        return SourceRanges::default();
    }
    let listed = SourceRanges { ranges: exposure.source_ranges.clone(), ..SourceRanges::default() };
    if !here.defaults.have(NewDefault::SourceRangesInside) {
        return SourceRanges { spares_pods: true, ..listed };
    }
    let excludes_node = !here.ips.iter().any(|ip| ip.is_ipv4() == frontend.is_ipv4() && listed.admit(*ip));
    SourceRanges { excludes_node, ..listed }
}

fn choose(affinity: Affinity, local: Vec<Backend>, remote: Vec<Backend>) -> Vec<Backend> {
    let active = |backends: &[Backend]| backends.iter().any(|backend| backend.state == BackendState::Active);
    let healthy = |backends: &[Backend]| backends.iter().any(|backend| backend.state.is_healthy());
    match affinity {
        Affinity::Local if active(&local) || !healthy(&remote) => local,
        Affinity::Local => remote,
        Affinity::Remote if healthy(&remote) => remote,
        Affinity::Remote => local,
        Affinity::None => local.into_iter().chain(remote).collect(),
    }
}

/// Separates active backends from terminating ones. Both are sorted, with one backend per address.
fn split(chosen: Vec<Backend>) -> (Vec<Backend>, Vec<Backend>) {
    let in_state = |state| {
        let mut found: Vec<_> = chosen.iter().filter(|backend| backend.state == state).cloned().collect();
        found.sort_by_key(|backend| backend.addr);
        found.dedup_by_key(|backend| backend.addr);
        found.shrink_to_fit();
        found
    };
    match (in_state(BackendState::Active), in_state(BackendState::Terminating)) {
        (active, terminating) if active.is_empty() => (terminating, Vec::new()),
        both => both,
    }
}

/// The backends that are not among `chosen`, which is sorted. They are sorted too, with one backend per address.
fn others(all: &[&Backend], chosen: &[Backend]) -> Vec<Backend> {
    let is_other = |backend: &&&Backend| chosen.binary_search_by_key(&backend.addr, |chosen| chosen.addr).is_err();
    let mut others: Vec<Backend> = all.iter().filter(is_other).copied().cloned().collect();
    others.sort_by_key(|backend| backend.addr);
    others.dedup_by_key(|backend| backend.addr);
    others
}

#[cfg(test)]
mod tests;

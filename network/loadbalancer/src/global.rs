//! Creates the data about a service that a cluster exports to other clusters.

use model::{BackendState, ClusterId, ClusterName, EndpointSlice, GlobalService, PortProto, Service, ZoneHints};
use tables::BackendSet;

/// Returns the service in the form that other clusters read; `None` if it is not global or not shared.
///
/// Includes the active and the terminating backends, with the names of their ports.
pub fn global_service<'a>(
    service: &Service,
    local: impl Iterator<Item = &'a BackendSet>,
    cluster: &ClusterName,
    cluster_id: ClusterId,
) -> Option<GlobalService> {
    if !service.sharing.global || !service.sharing.shared {
        return None;
    }
    let mut exported = GlobalService::new(cluster.clone(), cluster_id, service.name.clone());
    exported.shared = true;
    exported.include_external = true;
    exported.labels = service.labels.clone();
    exported.selector = service.selector.clone();
    for ip in service.cluster_ips.iter().filter(|_| !service.headless) {
        let ports = service.ports.iter().map(|port| (port.name.clone(), PortProto::new(port.port, port.proto)));
        exported.frontends.insert(*ip, ports.collect());
    }
    for backend in local.flat_map(|set| &set.backends) {
        if !matches!(backend.state, BackendState::Active | BackendState::Terminating) {
            continue;
        }
        let ports = exported.backends.entry(backend.addr.ip).or_default();
        let port = PortProto::new(backend.addr.port, backend.addr.proto);
        if backend.port_names.is_empty() {
            ports.insert(String::new(), port);
        }
        for name in &backend.port_names {
            ports.insert(name.clone(), port);
        }
        if let Some(zone) = &backend.place.zone {
            let hints = ZoneHints { zone: zone.clone(), for_zones: backend.place.for_zones.clone() };
            exported.zones.entry(backend.addr.ip).or_insert(hints);
        }
    }
    Some(exported)
}

/// Adds topology from EndpointSlices to the backends: host names, zones, and the zones whose clients they should serve.
pub fn add_topology<'a>(exported: &mut GlobalService, slices: impl Iterator<Item = &'a EndpointSlice>) {
    for endpoint in slices.flat_map(|slice| &slice.endpoints) {
        for ip in endpoint.addresses.iter().filter(|ip| exported.backends.contains_key(ip)) {
            if let Some(hostname) = &endpoint.hostname {
                exported.hostnames.insert(*ip, hostname.clone());
            }
            if let Some(zone) = &endpoint.zone {
                let hints = ZoneHints { zone: zone.clone(), for_zones: endpoint.for_zones.clone().unwrap_or_default() };
                exported.zones.insert(*ip, hints);
            }
        }
    }
}

//! The frontends for the host ports of this node's pods. Each has its pod's name, and the pod as its only backend.

use std::collections::BTreeMap;

use model::{Backend, BackendState, ClusterId, HostPort, L3n4Addr, Place, ServiceName, Source};
use statedb::Snapshot;
use tables::{Endpoint, EndpointState, Frontend, FrontendKind, Outside, SourceRanges};

use crate::Location;
use crate::location::LOOPBACK;

pub(crate) fn frontends(endpoints: &Snapshot<Endpoint>, here: &Location) -> BTreeMap<ServiceName, Vec<Frontend>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for pod in endpoints.iter().filter(|pod| here.serves_host_ports && pod.state != EndpointState::Disconnecting) {
        for (addr, target) in pod.host_ports.iter().flat_map(|port| addresses(pod, port, here)) {
            let Ok(service) = ServiceName::try_new(&pod.namespace, &pod.pod_name) else { continue };
            let backends = vec![Backend {
                addr: target,
                port_names: Vec::new(),
                state: BackendState::Active,
                place: Place::default().into(),
                cluster_id: ClusterId::NONE,
                source: Source::Local,
            }];
            let outside =
                (!addr.ip.is_loopback()).then(|| Outside { backends: backends.clone(), ..Outside::default() });
            let frontend = Frontend {
                addr,
                service,
                backends,
                draining: Vec::new(),
                kind: FrontendKind::HostPort,
                affinity_secs: None,
                source_ranges: SourceRanges::default(),
                outside,
                redirect: None,
            };
            all.entry(frontend.service.clone()).or_default().push(frontend);
        }
    }
    all
}

/// Only the node's own addresses count. With others, a pod could intercept the connections of its neighbours.
fn addresses(pod: &Endpoint, port: &HostPort, here: &Location) -> impl Iterator<Item = (L3n4Addr, L3n4Addr)> {
    // Like the plugin portmap, serve any loopback address that is named.
    let named_loopback = port.ip.filter(|ip| ip.is_loopback() && !LOOPBACK.contains(ip) && here.serves_loopback());
    here.port_addresses().into_iter().chain(named_loopback).filter_map(|ip| {
        let is_meant =
            port.ip.is_none_or(|named| named == ip || (named.is_unspecified() && named.is_ipv4() == ip.is_ipv4()));
        let target = pod.ips().find(|target| is_meant && target.is_ipv4() == ip.is_ipv4())?;
        Some((
            L3n4Addr::new(ip, port.port, port.target.proto),
            L3n4Addr::new(target, port.target.port, port.target.proto),
        ))
    })
}

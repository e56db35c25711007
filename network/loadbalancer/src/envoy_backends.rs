//! The task that chooses the backends for Envoy, as for a frontend. Headless Services have some, too.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use model::{Affinity, Backend, Protocol, Service, ServiceName, ServicePort, Source};
use statedb::{Initializer, Reader, Snapshot, Writer};
use tables::{BackendSet, EnvoyBackends, RemoteService, RemoteSlice, RoutingObject, ServiceRow};

use crate::frontends::{choose_among, remote_backends};
use crate::port_backends::PortBackends;
use crate::{Location, OwnNode};

/// The tables that [`run_envoy_backends`] reads and writes.
pub struct EnvoyInputs {
    /// They name the Services.
    pub configs: Reader<RoutingObject>,
    /// Services.
    pub services: Reader<ServiceRow>,
    /// Local backends by source.
    pub backends: Reader<BackendSet>,
    /// Services that remote clusters share.
    pub remote: Reader<RemoteService>,
    /// EndpointSlices of remote clusters.
    pub remote_slices: Reader<RemoteSlice>,
    /// For Services that prefer near backends.
    pub own_node: OwnNode,
    /// The result.
    pub chosen: Writer<EnvoyBackends>,
}

/// Runs until the future is dropped. Writes nothing until the local backends are complete: Envoy has those of an earlier agent.
pub fn run_envoy_backends(tables: EnvoyInputs) -> impl Future<Output = ()> + Send + 'static {
    let announced = tables.chosen.announce("services");
    follow(tables, announced)
}

async fn follow(tables: EnvoyInputs, announced: Initializer<EnvoyBackends>) {
    let mut announced = Some(announced);
    tables.configs.wait_for(Snapshot::is_initialised).await;
    tables.services.wait_for(Snapshot::is_initialised).await;
    tables.backends.wait_for(Snapshot::is_initialised).await;
    let (mut configs, mut services, mut backends) =
        (tables.configs.changes(), tables.services.changes(), tables.backends.changes());
    let (mut remote, mut slices, mut nodes) =
        (tables.remote.changes(), tables.remote_slices.changes(), tables.own_node.nodes.watch());
    let (mut wanted, mut here) = (BTreeSet::<ServiceName>::new(), Location::default());
    loop {
        let mut touched = BTreeSet::new();
        let (changed, all) = configs.drain_with_snapshot();
        if !changed.is_empty() {
            let now =
                all.iter().filter_map(|row| row.config()).flat_map(|config| config.backends.iter().cloned()).collect();
            touched.extend(wanted.symmetric_difference(&now).cloned());
            wanted = now;
        }
        let (changed, all_services) = services.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().service.name.clone()));
        let (changed, all_backends) = backends.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().service.clone()));
        let (changed, all_remote) = remote.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().service.name.clone()));
        let (changed, all_slices) = slices.drain_with_snapshot();
        touched.extend(changed.iter().filter_map(|change| change.row().slice.service()));
        if std::mem::replace(&mut here, tables.own_node.location()) != here {
            touched.extend(wanted.iter().cloned());
        }
        let ports = |service: &Service| {
            let key = service.name.to_string();
            let (shared, sliced) = (all_remote.by("service", key.as_str()), all_slices.by("service", key.as_str()));
            let remote = remote_backends(service, shared.map(|row| &**row), sliced.map(|row| &**row));
            let all = PortBackends::new(
                all_backends.by("service", key.as_str()).flat_map(|set| &set.backends).chain(&remote),
            );
            let of_tcp = service.ports.iter().filter(|port| port.proto == Protocol::Tcp);
            of_tcp.map(|port| (port.clone(), addresses(service, port, &all, &here))).collect()
        };
        tables.chosen.write(|txn| {
            for name in touched {
                if wanted.contains(&name) {
                    let ports = all_services.get(&name).map(|row| ports(&row.service)).unwrap_or_default();
                    txn.upsert(EnvoyBackends { service: name, ports });
                } else {
                    txn.delete(&name);
                }
            }
        });
        announced.take().into_iter().for_each(Initializer::done);
        tokio::select! {
            () = configs.wait() => {}
            () = services.wait() => {}
            () = backends.wait() => {}
            () = remote.wait() => {}
            () = slices.wait() => {}
            () = nodes.changed() => {}
        }
    }
}

fn addresses<'a>(
    service: &Service,
    port: &'a ServicePort,
    all: &PortBackends<'a>,
    here: &Location,
) -> [Vec<SocketAddr>; 2] {
    let only_local = service.traits.internal_traffic_policy == "Local";
    let (mut chosen, mut others) = (Vec::new(), Vec::new());
    for every in [true, false].map(|is_ipv4| all.of(is_ipv4, port)) {
        let preferred = choose_among(service, &every, only_local, here).0;
        let is_remote = |backend: &Backend| backend.source == Source::ClusterMesh;
        if let Some(first) = preferred.first().filter(|_| service.sharing.affinity != Affinity::None) {
            let other_side: Vec<_> = every.into_iter().filter(|it| is_remote(it) != is_remote(first)).collect();
            others.extend(choose_among(service, &other_side, only_local, here).0);
        }
        chosen.extend(preferred);
    }
    // An API server refuses these in an EndpointSlice, and a file may have them. They would be the node's own.
    let is_routed = |ip: IpAddr| match ip.to_canonical() {
        IpAddr::V4(ip) => !(ip.is_loopback() || ip.is_unspecified() || ip.is_link_local()),
        IpAddr::V6(ip) => !(ip.is_loopback() || ip.is_unspecified() || ip.is_unicast_link_local()),
    };
    let address = |backend: &Backend| SocketAddr::new(backend.addr.ip, backend.addr.port);
    [chosen, others].map(|all| all.iter().filter(|backend| is_routed(backend.addr.ip)).map(address).collect())
}

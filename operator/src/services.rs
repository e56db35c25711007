//! Exports services that are global and shared, with their backends.

use std::collections::BTreeSet;

use loadbalancer::{BackendInputs, PresentInputs, add_topology, global_service};
use model::{ClusterId, ClusterName, EndpointSlice, GlobalService, ServiceName};
use statedb::{Initializer, Reader, Row, Writer};
use tables::{BackendSet, Export, MeshData, MeshObject, ServiceRow};

use crate::Config;
use crate::database::Tables;
use crate::namespaces::{self, Namespaces};

/// The name under which services are a source of table `exports`.
const SOURCE: &str = "services";

/// Waits until all services were exported once.
pub(crate) async fn exported(exports: &Reader<Export>) {
    exports.wait_for(|rows| !rows.pending().any(|source| source == SOURCE)).await;
}

/// Follows the manifests and the backends of their services, and keeps the exports up to date. Runs until dropped.
/// `ready` is set when every service was exported once.
pub(crate) fn follow(
    config: &Config,
    tables: &Tables,
    namespaces: namespaces::Inputs,
    ready: runtime::Ready,
) -> impl Future<Output = ()> + Send + 'static {
    let objects = k8s::Tables {
        nodes: tables.node_objects.write.clone(),
        ip_pools: tables.ip_pools.write.clone(),
        traffic_objects: tables.traffic_objects.write.clone(),
        routing_objects: tables.routing_objects.write.clone(),
        pods: tables.pods.write.clone(),
        namespaces: tables.namespaces.write.clone(),
        services: tables.services.write.clone(),
        backends: tables.backends.write.clone(),
        rules: tables.rules.write.clone(),
        // Policies are the task of agents.
        refused_policies: statedb::table().0,
        verdicts: Some(tables.verdicts.write.clone()),
        mesh_objects: tables.mesh_objects.write.clone(),
        alarms: tables.alarms.write.clone(),
    };
    let parse = k8s::ParseOptions {
        derive_services: config.service_exports,
        policy: config.policy,
        defaults: config.defaults,
        gateway: Some(config.gateway.clone()),
        ..k8s::ParseOptions::new(config.own.name.as_str())
    };
    let applied = k8s::Applied {
        rows: tables.applied_objects.read.clone(),
        // The agent of this host tells the others.
        kept: statedb::table().0,
        copy: config.applied_copy.clone(),
        waits: true,
    };
    let objects = k8s::run(objects, config.objects.clone(), Some(applied), parse);
    let selected = loadbalancer::run_selector_backends(BackendInputs {
        services: tables.services.read.clone(),
        ips: tables.ips.read.clone(),
        identities: tables.identities.read.clone(),
        backends: tables.backends.write.clone(),
        cluster: config.own.name.clone(),
        store_timeout: None,
    });
    let present = loadbalancer::run_present(PresentInputs {
        backends: tables.backends.read.clone(),
        departed: tables.departed.read.clone(),
        present: tables.present.write.clone(),
    });
    let exporting = run(Inputs {
        services: tables.services.read.clone(),
        backends: tables.present.read.clone(),
        objects: tables.mesh_objects.read.clone(),
        namespaces,
        initializer: tables.exports.write.announce(SOURCE),
        exports: tables.exports.write.clone(),
        cluster: config.own.name.clone(),
        cluster_id: config.own.id,
        ready,
    });
    async move {
        // Polls in the order of the data flow. Completeness does not depend on it: each future registered as a source
        // when it was created.
        tokio::select! {
            biased;
            () = objects => {}
            () = selected => {}
            () = present => {}
            () = exporting => {}
        }
    }
}

struct Inputs {
    services: Reader<ServiceRow>,
    backends: Reader<BackendSet>,
    /// Among these are the EndpointSlices, which have the host names of backends.
    objects: Reader<MeshObject>,
    namespaces: namespaces::Inputs,
    exports: Writer<Export>,
    /// Tells the table `exports` that our services are complete.
    initializer: Initializer<Export>,
    cluster: ClusterName,
    cluster_id: ClusterId,
    ready: runtime::Ready,
}

/// Keeps the exports up to date. Runs until dropped. Nothing is exported before all services and backends are known:
/// other clusters would use a service with only half of its backends.
async fn run(inputs: Inputs) {
    let Inputs { services, backends, objects, namespaces, exports, initializer, cluster, cluster_id, ready } = inputs;
    let mut first = Some((initializer, ready));
    let mut namespaces = Namespaces::new(namespaces);
    let (mut service_changes, mut backend_changes) = (services.changes(), backends.changes());
    let mut object_changes = objects.changes();
    let mut touched: BTreeSet<ServiceName> = BTreeSet::new();
    let mut published_namespaces = None;
    loop {
        let (changed, all_services) = service_changes.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().key()));
        let (changed, all_backends) = backend_changes.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().service.clone()));
        let (changed, all_objects) = object_changes.drain_with_snapshot();
        touched.extend(changed.iter().filter_map(|change| slice(change.row())?.service()));
        touched.extend(namespaces.drain(&all_services));
        let complete = all_services.is_initialised() && all_backends.is_initialised() && namespaces.is_initialised();
        if first.is_none() || complete {
            exports.write(|txn| {
                let is_news = published_namespaces.replace(namespaces.revision()) != Some(namespaces.revision());
                if is_news && cluster_id != ClusterId::NONE {
                    let key = wire::own::global_namespaces_key(&cluster).into();
                    txn.upsert(Export {
                        key,
                        value: namespaces.global().to_string().into_bytes().into(),
                        leased: false,
                    });
                }
                for name in std::mem::take(&mut touched) {
                    let key = wire::service::key(&cluster, &name);
                    let text = name.to_string();
                    let sets = all_backends.by("service", text.as_str()).map(|set| &**set);
                    let exported = all_services
                        .get(&name)
                        .filter(|_| cluster_id != ClusterId::NONE && namespaces.has_global(&name))
                        .and_then(|row| global_service(&row.service, sets, &cluster, cluster_id));
                    match exported {
                        Some(mut service) => {
                            let slices = || all_objects.by("service", text.as_str()).filter_map(|row| slice(row));
                            add_without_ports(&mut service, slices());
                            add_topology(&mut service, slices());
                            let value = wire::service::encode(&service).into();
                            txn.upsert(Export { key: key.into(), value, leased: false });
                        }
                        None => drop(txn.delete(&key.into())),
                    }
                }
            });
            if let Some((initializer, ready)) = first.take() {
                initializer.done();
                ready.ready();
            }
        }
        tokio::select! {
            () = service_changes.wait() => {}
            () = backend_changes.wait() => {}
            () = object_changes.wait() => {}
            () = namespaces.wait() => {}
        }
    }
}

fn slice(object: &MeshObject) -> Option<&EndpointSlice> {
    match &object.data {
        MeshData::Slice(slice) => Some(slice),
        _ => None,
    }
}

/// A headless Service needs no ports. Its pods are no backends then, but other clusters need them for DNS.
fn add_without_ports<'a>(service: &mut GlobalService, slices: impl Iterator<Item = &'a EndpointSlice>) {
    let endpoints = slices.filter(|slice| slice.ports.is_empty()).flat_map(|slice| &slice.endpoints);
    let endpoints = endpoints.filter(|endpoint| service.frontends.is_empty() && endpoint.state().is_healthy());
    for ip in endpoints.flat_map(|endpoint| &endpoint.addresses) {
        service.backends.entry(*ip).or_default();
    }
}

//! Keeps the addresses of load balancers in the status of Services.

use std::collections::{BTreeMap, BTreeSet};

use k8s::write::{Write, balancer_status};
use model::{Assigned, Service, ServiceName};
use statedb::Writer;

use super::Objects;
use crate::database::Tables;

/// Runs until the future is dropped. `is_default` says whether pools serve Services without a class.
pub(crate) async fn run(tables: &Tables, is_default: bool, writes: Writer<Write>) {
    let mut objects = Objects::read(tables).await;
    // Decisions that the API server does not show yet.
    let mut pending: BTreeMap<ServiceName, (Assigned, Write)> = BTreeMap::new();
    loop {
        // A cluster without pools, and a Service whose status somebody else wrote, have another controller.
        let has_pools =
            tables.traffic_objects.read.snapshot().iter().any(|row| matches!(row.spec, tables::TrafficSpec::Pool(_)));
        let is_ours = |service: &Service| {
            let exposure = &service.traits.exposure;
            let request = exposure.balancer.as_ref().filter(|_| is_default || exposure.class.is_some());
            request.is_some_and(|request| request.reported.is_some() || (has_pools && !request.has_ingress))
        };
        let rows = tables.services.read.snapshot();
        let held =
            |service: &Service| pending.get(&service.name).map_or_else(|| shown(service), |(held, _)| held.clone());
        let mut services: Vec<_> = rows.iter().map(|row| (&*row.service, held(&row.service))).collect();
        objects.assign_ips(&mut services, is_ours, &[]);

        let mut before = std::mem::take(&mut pending);
        for (service, mut assigned) in services.into_iter().filter(|(service, _)| is_ours(service)) {
            if !has_pools && assigned.load_balancer_ips.is_empty() {
                // Gives the status up.
                assigned.problem.clear();
            }
            if assigned != shown(service) {
                let same = before.remove(&service.name).filter(|(earlier, _)| *earlier == assigned);
                let write = balancer_status(&service.name, &assigned, runtime::wall());
                pending.insert(service.name.clone(), same.unwrap_or((assigned, write)));
            }
        }
        writes.write(|txn| {
            let paths: BTreeSet<_> = pending.values().map(|(_, write)| &write.path).collect();
            txn.retain(|write| paths.contains(&write.path));
            for (_, write) in pending.values() {
                txn.upsert(write.clone());
            }
        });
        objects.changed().await;
    }
}

fn shown(service: &Service) -> Assigned {
    let exposure = &service.traits.exposure;
    let problem = exposure.balancer.as_ref().and_then(|request| request.reported.clone()).unwrap_or_default();
    Assigned { load_balancer_ips: exposure.load_balancer_ips.clone(), problem, ..Assigned::default() }
}

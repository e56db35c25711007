//! The task that computes the frontends.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;

use model::{L3n4Addr, ServiceName};
use statedb::{Change, Initializer, Reader, Row, Snapshot, Writer};
use tables::{Alarm, BackendSet, Frontend, RemoteService, RemoteSlice, ServiceAddresses, ServiceRow};

use crate::address_conflicts::AddressConflicts;
use crate::{Location, OwnNode, frontends, missing_address, precedence};

/// The tables that [`run_frontends`] reads and writes, and its settings.
pub struct FrontendInputs {
    /// Services.
    pub services: Reader<ServiceRow>,
    /// Addresses assigned to services that name none.
    pub addresses: Reader<ServiceAddresses>,
    /// Local backends by source.
    pub backends: Reader<BackendSet>,
    /// Services that remote clusters share.
    pub remote: Reader<RemoteService>,
    /// EndpointSlices of remote clusters that export backends in this form.
    pub remote_slices: Reader<RemoteSlice>,
    /// The resulting frontends.
    pub frontends: Writer<Frontend>,
    /// Receives an alarm for each service that lacks its address.
    pub alarms: Writer<Alarm>,
    /// The file with the services that hold contested addresses. A restart does not change the holders.
    pub precedence: PathBuf,
    /// The node whose clients are served. Without one, no backend is local.
    pub own_node: Option<OwnNode>,
}

/// Computes the frontends; runs until the future is dropped.
///
/// Writes nothing until services and local backends are complete. Otherwise, a restarted agent would remove frontends
/// that the kernel still serves.
pub fn run_frontends(tables: FrontendInputs) -> impl Future<Output = ()> + Send + 'static {
    let announced = tables.frontends.announce("services");
    let alarms = missing_address::run(tables.services.clone(), tables.addresses.clone(), tables.alarms.clone());
    async {
        tokio::join!(balance(tables, announced), alarms);
    }
}

async fn balance(tables: FrontendInputs, announced: Initializer<Frontend>) {
    let mut announced = Some(announced);
    tables.services.wait_for(Snapshot::is_initialised).await;
    tables.backends.wait_for(Snapshot::is_initialised).await;
    let mut services = tables.services.changes();
    let mut addresses = tables.addresses.changes();
    let mut backends = tables.backends.changes();
    let mut remote = tables.remote.changes();
    let mut slices = tables.remote_slices.changes();
    let mut own_node = tables.own_node.as_ref().map(|own| own.nodes.watch());
    let mut here = Location::default();
    let mut of_slice = BTreeMap::new();
    let mut held: BTreeMap<ServiceName, BTreeSet<L3n4Addr>> = BTreeMap::new();
    let mut conflicts = AddressConflicts::default();
    let mut first = precedence::load(&tables.precedence);
    loop {
        let mut look_at = BTreeSet::new();
        let (changed, all_services) = services.drain_with_snapshot();
        // Process services in the order in which they appeared, because the first one gets a contested address.
        let in_order: Vec<ServiceName> = changed.iter().map(|change| change.row().key()).collect();
        look_at.extend(in_order.iter().cloned());
        let (changed, all_addresses) = addresses.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().key()));
        let (changed, all_backends) = backends.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().service.clone()));
        let (changed, all_remote) = remote.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().service.name.clone()));
        let (changed, all_slices) = slices.drain_with_snapshot();
        for change in &changed {
            // The slice may have moved to another service, so update the old one, too.
            let now = matches!(change, Change::Upsert(_)).then(|| change.row().slice.service()).flatten();
            look_at.extend(now.clone());
            let key = change.row().key();
            look_at.extend(match now {
                Some(service) => of_slice.insert(key, service),
                None => of_slice.remove(&key),
            });
        }
        let now = tables.own_node.as_ref().map(OwnNode::location).unwrap_or_default();
        if here != now {
            here = now;
            look_at.extend(all_services.iter().map(|row| row.key()));
        }
        // Services that held a contested address before the restart come first, so that they keep it.
        let mut queue: VecDeque<ServiceName> = std::mem::take(&mut first).into();
        queue.extend(in_order);
        queue.retain(|name| look_at.remove(name));
        queue.extend(look_at);
        tables.frontends.write(|txn| {
            while let Some(name) = queue.pop_front() {
                let key = name.to_string();
                let made = all_services.get(&name).map(|row| {
                    let local = all_backends.by("service", key.as_str()).map(|set| &**set);
                    let shared = all_remote.by("service", key.as_str()).map(|row| &**row);
                    let sliced = all_slices.by("service", key.as_str()).map(|row| &**row);
                    let given = all_addresses.get(&name).map_or(&[][..], |row| &row.ips);
                    frontends(&row.service, given, local, shared, sliced, &here)
                });
                let made = made.unwrap_or_default();
                let now: BTreeSet<L3n4Addr> = made.iter().map(|frontend| frontend.addr).collect();
                let before = if now.is_empty() { held.remove(&name) } else { held.insert(name.clone(), now.clone()) };
                for addr in before.unwrap_or_default().difference(&now) {
                    // If the row belongs to another service, this one was only waiting for the address.
                    if txn.get(addr).is_some_and(|row| row.service == name) {
                        txn.delete(addr);
                        queue.extend(conflicts.free(addr));
                    } else {
                        conflicts.withdraw(addr, &name);
                    }
                }
                for frontend in made {
                    match txn.get(&frontend.addr).filter(|row| row.service != name) {
                        Some(taken) => conflicts.wait(frontend.addr, &name, &taken.service),
                        None => drop(txn.upsert(frontend)),
                    }
                }
            }
        });
        if conflicts.take_changed() {
            conflicts.update_alarms(&tables.alarms);
            precedence::save(&tables.precedence, conflicts.holders());
        }
        // Do not wait for remote clusters. They only add backends, never addresses, so a cluster that is down must not
        // delay the removal of deleted services. But wait for our own store if a service lacks its address, because the
        // kernel may still serve it.
        if all_services.is_initialised()
            && all_backends.is_initialised()
            && (all_addresses.is_initialised()
                || missing_address::lacking(&all_services, &all_addresses).next().is_none())
            && let Some(announced) = announced.take()
        {
            announced.done();
        }
        tokio::select! {
            () = services.wait() => {}
            () = addresses.wait() => {}
            () = backends.wait() => {}
            () = remote.wait() => {}
            () = slices.wait() => {}
            () = async {
                match &mut own_node {
                    Some(nodes) => nodes.changed().await,
                    None => std::future::pending().await,
                }
            } => {}
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use model::{Protocol, Service, ServicePort, TargetPort};
    use statedb::table;

    use super::*;

    pub(crate) fn service(name: &str, ip: Option<&str>) -> ServiceRow {
        let target = TargetPort::Number(8080);
        let port = ServicePort { name: String::new(), port: 80, proto: Protocol::Tcp, target, app_protocol: None };
        let service = Service {
            name: name.parse().unwrap(),
            cluster_ips: ip.into_iter().map(|ip| ip.parse().unwrap()).collect(),
            ports: vec![port],
            selector: Default::default(),
            labels: Default::default(),
            headless: false,
            sharing: Default::default(),
            prefers: Default::default(),
            traits: Default::default(),
        };
        ServiceRow { service: Arc::new(service) }
    }

    /// Regression: the second service took over the address. When it was deleted, the first one did not get it back.
    #[tokio::test(start_paused = true)]
    async fn a_second_service_with_the_same_address_waits_until_the_first_one_lets_go() {
        let folder = tempfile::tempdir().unwrap();
        let (services, service_rows) = table();
        let (frontends, seen) = table::<Frontend>();
        let (alarms, told) = table::<Alarm>();
        let inputs = || FrontendInputs {
            services: service_rows.clone(),
            addresses: table().1,
            backends: table().1,
            remote: table().1,
            remote_slices: table().1,
            frontends: frontends.clone(),
            alarms: alarms.clone(),
            precedence: folder.path().join("precedence.snap"),
            own_node: None,
        };
        let holder = |name: &'static str| {
            seen.wait_for(move |rows| rows.len() == 1 && rows.iter().all(|row| row.service.to_string() == name))
        };
        services.upsert(service("shop/web", Some("10.96.0.9")));
        let story = async {
            holder("shop/web").await;
            services.upsert(service("shop/cart", Some("10.96.0.9")));
            told.wait_for(|alarms| alarms.text().contains("shop/cart wants 10.96.0.9:80/TCP, which shop/web has"))
                .await;
            holder("shop/web").await;
        };
        tokio::select! {
            () = run_frontends(inputs()) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(5), story) => done.unwrap(),
        }
        // After a restart, the same service must still have the address.
        frontends.write(|txn| seen.snapshot().iter().for_each(|row| drop(txn.delete(&row.addr))));
        let story = async {
            holder("shop/web").await;
            services.delete(&"shop/web".parse().unwrap());
            holder("shop/cart").await;
            told.wait_for(|alarms| alarms.is_empty()).await;
        };
        tokio::select! {
            () = run_frontends(inputs()) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(5), story) => done.unwrap(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_service_that_names_no_address_has_the_one_that_it_was_given() {
        let (services, service_rows) = table();
        let (addresses, given) = table();
        let (frontends, seen) = table::<Frontend>();
        let (alarms, told) = table::<Alarm>();
        let store = addresses.announce("kvstore");
        let inputs = FrontendInputs {
            services: service_rows,
            addresses: given,
            backends: table().1,
            remote: table().1,
            remote_slices: table().1,
            frontends,
            alarms,
            precedence: PathBuf::new(),
            own_node: None,
        };
        let give = |service: &str, ip: &str| {
            let (cluster, service) = ("east".parse().unwrap(), service.parse().unwrap());
            addresses.upsert(ServiceAddresses { cluster, service, ips: vec![ip.parse().unwrap()] });
        };
        let shown = |text: &'static str| seen.wait_for(move |rows| rows.text().contains(text));
        services.upsert(service("shop/web", None));
        let story = async {
            runtime::sleep(Duration::from_secs(1)).await;
            assert!(
                !seen.snapshot().is_initialised(),
                "the kernel may still serve it, by an address that is in the store"
            );
            give("shop/web", "172.30.179.96");
            shown("172.30.179.96:80").await;
            seen.wait_for(Snapshot::is_initialised).await;
            store.done();
            services.upsert(service("shop/cart", Some("172.30.179.96")));
            told.wait_for(|alarms| alarms.text().contains("shop/cart wants 172.30.179.96:80/TCP, which shop/web has"))
                .await;
            // If the object names an address, the assigned one is not used.
            services.upsert(service("shop/web", Some("10.96.0.9")));
            seen.wait_for(|rows| rows.len() == 2 && rows.text().contains("10.96.0.9:80")).await;
            assert!(told.snapshot().is_empty());
        };
        tokio::select! {
            () = run_frontends(inputs) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(5), story) => done.unwrap(),
        }
    }

    /// The order in the file decides, also after each restart.
    #[tokio::test(start_paused = true)]
    async fn of_services_that_come_together_the_first_has_the_address() {
        let ((services, rows), (frontends, seen)) = (table(), table::<Frontend>());
        services.upsert(service("shop/web", Some("10.96.0.9")));
        services.upsert(service("shop/counter", Some("10.96.0.9")));
        let inputs = FrontendInputs {
            services: rows,
            addresses: table().1,
            backends: table().1,
            remote: table().1,
            remote_slices: table().1,
            frontends,
            alarms: table().0,
            precedence: PathBuf::new(),
            own_node: None,
        };
        tokio::select! {
            () = run_frontends(inputs) => panic!("it ended"),
            rows = seen.wait_for(Snapshot::is_initialised) => {
                assert_eq!(rows.iter().map(|row| row.service.to_string()).collect::<Vec<_>>(), ["shop/web"]);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_remote_cluster_does_not_hold_up_what_is_known_here() {
        let (remote, remote_rows) = table::<RemoteService>();
        let _silent = remote.announce("clustermesh/west");
        let (frontends, seen) = table::<Frontend>();
        let inputs = FrontendInputs {
            services: table().1,
            addresses: table().1,
            backends: table().1,
            remote: remote_rows,
            remote_slices: table().1,
            frontends,
            alarms: table().0,
            precedence: PathBuf::new(),
            own_node: None,
        };
        tokio::select! {
            () = run_frontends(inputs) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(5), seen.wait_for(Snapshot::is_initialised)) => {
                done.expect("deleted services leave the kernel");
            }
        }
    }
}

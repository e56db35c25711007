use std::sync::Arc;
use std::time::Duration;

use model::{Protocol, Service, ServicePort, TargetPort};
use statedb::table;

use super::*;

const SIZES: MapSizes = MapSizes { entries: 64, maglev: 1 << 25 };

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
        listeners: table().1,
        redirects: None,
        linger: std::time::Duration::ZERO,
        services: service_rows.clone(),
        addresses: table().1,
        backends: table().1,
        exposures: table().1,
        endpoints: table().1,
        remote: table().1,
        remote_slices: table().1,
        frontends: frontends.clone(),
        alarms: alarms.clone(),
        sizes: SIZES,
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
        told.wait_for(|alarms| alarms.text().contains("shop/cart wants 10.96.0.9:80/TCP, which shop/web has")).await;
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
        listeners: table().1,
        redirects: None,
        linger: std::time::Duration::ZERO,
        services: service_rows,
        addresses: given,
        backends: table().1,
        exposures: table().1,
        endpoints: table().1,
        remote: table().1,
        remote_slices: table().1,
        frontends,
        alarms,
        sizes: SIZES,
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
        assert!(!seen.snapshot().is_initialised(), "the kernel may still serve it, by an address that is in the store");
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
        listeners: table().1,
        redirects: None,
        linger: std::time::Duration::ZERO,
        services: rows,
        addresses: table().1,
        backends: table().1,
        exposures: table().1,
        endpoints: table().1,
        remote: table().1,
        remote_slices: table().1,
        frontends,
        alarms: table().0,
        sizes: SIZES,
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
        listeners: table().1,
        redirects: None,
        linger: std::time::Duration::ZERO,
        services: table().1,
        addresses: table().1,
        backends: table().1,
        exposures: table().1,
        endpoints: table().1,
        remote: remote_rows,
        remote_slices: table().1,
        frontends,
        alarms: table().0,
        sizes: SIZES,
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

/// One namespace filled the kernel's maps, and no Service of any other could change or be added.
#[tokio::test(start_paused = true)]
async fn the_namespace_that_needs_most_makes_room() {
    let ((services, rows), (frontends, seen), (alarms, told)) = (table(), table::<Frontend>(), table::<Alarm>());
    let with_ports = |name, ip, count| {
        let mut service = Service::clone(&service(name, Some(ip)).service);
        service.ports = (1..=count).map(|port| ServicePort { port, ..service.ports[0].clone() }).collect();
        ServiceRow { service: Arc::new(service) }
    };
    let inputs = FrontendInputs {
        listeners: table().1,
        redirects: None,
        linger: std::time::Duration::ZERO,
        services: rows,
        addresses: table().1,
        backends: table().1,
        exposures: table().1,
        endpoints: table().1,
        remote: table().1,
        remote_slices: table().1,
        frontends,
        alarms,
        sizes: SIZES,
        precedence: PathBuf::new(),
        own_node: None,
    };
    services.upsert(with_ports("game/large", "10.96.0.1", 40));
    services.upsert(with_ports("game/small", "10.96.0.2", 20));
    let story = async {
        seen.wait_for(|rows| rows.len() == 60).await;
        services.upsert(with_ports("shop/web", "10.96.0.3", 30));
        seen.wait_for(|rows| rows.len() == 50).await;
        let alarms = told.snapshot();
        assert!(alarms.len() == 1 && alarms.text().contains("service game/large is not served"), "{}", alarms.text());
        services.delete(&"game/small".parse().unwrap());
        services.upsert(with_ports("shop/web", "10.96.0.3", 1));
        seen.wait_for(|rows| rows.len() == 41).await;
        assert!(told.snapshot().is_empty());
        // 63 ports would fit, but not with the entries of their two addresses.
        services.upsert(with_ports("shop/web", "10.96.0.3", 23));
        seen.wait_for(|rows| rows.len() == 23).await;
    };
    tokio::select! {
        () = run_frontends(inputs) => panic!("it ended"),
        done = tokio::time::timeout(Duration::from_secs(5), story) => done.unwrap(),
    }
}

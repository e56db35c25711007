use std::sync::Arc;

use model::{
    ClusterId, ClusterName, EndpointSlice, GlobalService, Place, PortProto, Prefers, Protocol, ServiceName,
    ServicePort, Sharing, SliceEndpoint, SlicePort, TargetPort,
};
use tables::BackendSource;

use super::*;

fn backend(addr: &str, state: BackendState) -> Backend {
    let addr = L3n4Addr::new(addr.parse().unwrap(), 8080, Protocol::Tcp);
    let (port_names, place, cluster_id) = (vec!["http".to_owned()], Place::default().into(), ClusterId::NONE);
    Backend { addr, port_names, state, place, cluster_id, source: Source::Kubernetes }
}

fn service(sharing: Sharing) -> Service {
    Service {
        name: ServiceName::try_new("shop", "cart").unwrap(),
        cluster_ips: vec!["10.96.0.1".parse().unwrap(), "fd00::1".parse().unwrap()],
        ports: vec![ServicePort {
            name: "http".into(),
            port: 80,
            proto: Protocol::Tcp,
            target: TargetPort::Number(8080),
            app_protocol: None,
        }],
        selector: Default::default(),
        labels: Default::default(),
        headless: false,
        sharing,
        prefers: Default::default(),
        traits: Default::default(),
    }
}

fn remote(ips: &[&str], shared: bool) -> RemoteService {
    let name = ServiceName::try_new("shop", "cart").unwrap();
    let cluster = ClusterName::try_new("west").unwrap();
    let mut service = GlobalService::new(cluster, ClusterId::try_new(2).unwrap(), name);
    for ip in ips {
        let ports = [("http".to_owned(), PortProto::new(8080, Protocol::Tcp))].into();
        service.backends.insert(ip.parse().unwrap(), ports);
    }
    service.shared = shared;
    RemoteService { service: Arc::new(service) }
}

/// Each item in `local` is an address, followed by `!` if the backend is terminating. `expected` lists the IPv4
/// backends, then `/`, then the terminating ones.
#[track_caller]
fn check(global: bool, affinity: Affinity, local: &[&str], remotes: &[&str], expected: &str) {
    let state = |text: &str| match text.strip_suffix('!') {
        Some(ip) => backend(ip, BackendState::Terminating),
        None => backend(text, BackendState::Active),
    };
    let set = BackendSet {
        service: ServiceName::try_new("shop", "cart").unwrap(),
        source: BackendSource::Selector,
        backends: local.iter().map(|text| state(text)).collect(),
    };
    let made = frontends(
        &service(Sharing { global, shared: true, affinity }),
        &[],
        std::iter::once(&set),
        std::iter::once(&remote(remotes, true)),
        std::iter::empty(),
        &Location::default(),
    )
    .unwrap();
    assert_eq!(made.len(), 2, "one frontend a family");
    let show =
        |backends: &[Backend]| backends.iter().map(|backend| backend.addr.ip.to_string()).collect::<Vec<_>>().join(" ");
    assert_eq!(format!("{} / {}", show(&made[0].backends), show(&made[0].draining)), expected);
    assert!(made[1].backends.is_empty(), "no IPv6 backend answers an IPv6 address");
}

#[test]
fn names_of_ports_are_compared_where_both_sides_have_one() {
    for (port_name, backend, is_served) in
        [("http", "http", true), ("", "http", true), ("http", "", true), ("", "", true), ("http", "dns", false)]
    {
        let names = [backend.to_owned()].into_iter().filter(|name| !name.is_empty()).collect();
        let backend = Backend { port_names: names, ..self::backend("10.1.0.1", BackendState::Active) };
        let port = ServicePort { name: port_name.to_owned(), ..service(Sharing::default()).ports[0].clone() };
        let found = PortBackends::new([&backend].into_iter()).of(true, &port);
        assert_eq!(!found.is_empty(), is_served, "{port_name:?} {:?}", backend.port_names);
    }
}

#[test]
fn affinity_and_readiness_choose_backends() {
    let (one, two) = ("10.1.0.1", "10.2.0.1");
    check(false, Affinity::None, &[one], &[two], "10.1.0.1 / ");
    check(true, Affinity::None, &[one], &[two], "10.1.0.1 10.2.0.1 / ");
    check(true, Affinity::Local, &[one], &[two], "10.1.0.1 / 10.2.0.1");
    check(true, Affinity::Local, &[], &[two], "10.2.0.1 / ");
    check(true, Affinity::Local, &["10.1.0.1!"], &[two], "10.2.0.1 / 10.1.0.1");
    check(true, Affinity::Local, &["10.1.0.1!"], &[], "10.1.0.1 / ");
    check(true, Affinity::Remote, &[one], &[two], "10.2.0.1 / 10.1.0.1");
    check(true, Affinity::Remote, &[one], &[], "10.1.0.1 / ");
    check(false, Affinity::None, &[one, "10.1.0.2!"], &[], "10.1.0.1 / 10.1.0.2");
    check(false, Affinity::None, &["10.1.0.2!"], &[], "10.1.0.2 / ");
    check(false, Affinity::None, &[], &[], " / ");
}

#[test]
fn a_remote_cluster_may_say_it_by_slices_with_readiness() {
    let slice = |ip: &str, terminating: bool| RemoteSlice {
        slice: Arc::new(EndpointSlice {
            cluster: ClusterName::try_new("west").unwrap(),
            cluster_id: ClusterId::try_new(2).unwrap(),
            name: ServiceName::try_new("shop", "cart-abc").unwrap(),
            labels: [(model::SERVICE_NAME.to_owned(), "cart".to_owned())].into(),
            annotations: [].into(),
            family: model::IpFamily::Ipv4,
            endpoints: vec![SliceEndpoint {
                addresses: vec![ip.parse().unwrap()],
                ready: Some(!terminating),
                serving: Some(true),
                terminating: Some(terminating),
                ..SliceEndpoint::default()
            }],
            ports: vec![SlicePort { name: Some("http".into()), port: Some(8080), ..SlicePort::default() }],
        }),
    };
    let slices = [slice("10.2.0.1", false), slice("10.2.0.2", true)];
    let made = |global| {
        let sharing = Sharing { global, shared: true, affinity: Affinity::None };
        let made = frontends(
            &service(sharing),
            &[],
            std::iter::empty(),
            std::iter::empty(),
            slices.iter(),
            &Location::default(),
        )
        .unwrap();
        let show = |backends: &[Backend]| backends.iter().map(|it| it.addr.to_string()).collect::<Vec<_>>().join(" ");
        format!("{} / {}", show(&made[0].backends), show(&made[0].draining))
    };
    assert_eq!(made(true), "10.2.0.1:8080/TCP / 10.2.0.2:8080/TCP");
    assert_eq!(made(false), " / ");
}

#[test]
fn unshared_remote_counts_as_absent_and_a_headless_service_has_no_frontend() {
    let mut global = service(Sharing { global: true, shared: true, affinity: Affinity::None });
    let made = frontends(
        &global,
        &[],
        std::iter::empty(),
        std::iter::once(&remote(&["10.2.0.1"], false)),
        std::iter::empty(),
        &Location::default(),
    )
    .unwrap();
    assert!(made[0].backends.is_empty());
    global.headless = true;
    assert!(
        frontends(&global, &[], std::iter::empty(), std::iter::empty(), std::iter::empty(), &Location::default())
            .unwrap()
            .is_empty()
    );
}

#[test]
fn near_backends_are_preferred_while_there_are_any() {
    /// Each backend has a number, a node and zone hints, followed by `!` if it is terminating.
    fn check(prefers: Prefers, zone: Option<&str>, backends: &[&str], expected: &str) {
        let make = |text: &&str| {
            let words: Vec<&str> = text.trim_end_matches('!').split(' ').collect();
            let state = if text.ends_with('!') { BackendState::Terminating } else { BackendState::Active };
            let for_zones = words[2..].iter().map(|zone| (*zone).to_owned()).collect();
            let place = Place { node: Some(words[1].to_owned()), zone: None, for_zones }.into();
            Backend { place, ..backend(&format!("10.1.0.{}", words[0]), state) }
        };
        let set = BackendSet {
            service: ServiceName::try_new("shop", "cart").unwrap(),
            source: BackendSource::Selector,
            backends: backends.iter().map(make).collect(),
        };
        let here = Location {
            node: "n1".to_owned(),
            zone: zone.map(str::to_owned),
            follows_topology: true,
            ..Location::default()
        };
        let service = Service { prefers, ..service(Sharing::default()) };
        let made =
            frontends(&service, &[], std::iter::once(&set), std::iter::empty(), std::iter::empty(), &here).unwrap();
        let numbers = made[0].backends.iter().map(|it| it.addr.ip.to_string().replace("10.1.0.", ""));
        assert_eq!(numbers.collect::<Vec<_>>().join(" "), expected, "{prefers:?} {zone:?} {backends:?}");
    }
    let three = ["1 n1 a", "2 n2 b", "3 n2 a"];
    check(Prefers::Any, Some("a"), &three, "1 2 3");
    check(Prefers::SameNode, None, &three, "1");
    check(Prefers::SameNode, None, &["1 n1!", "2 n2"], "2");
    check(Prefers::SameNode, Some("a"), &three, "1");
    check(Prefers::SameNode, Some("a"), &three[1..], "3");
    check(Prefers::SameNode, Some("c"), &three[1..], "2 3");
    check(Prefers::SameZone, Some("a"), &three, "1 3");
    check(Prefers::SameZone, None, &three, "1 2 3");
    check(Prefers::SameZone, Some("c"), &three, "1 2 3");
    check(Prefers::SameZone, Some("a"), &["1 n1 a", "2 n2"], "1 2");
    check(Prefers::SameZone, Some("a"), &["1 n1 a", "2 n2!"], "1");
}

//! Chooses the backends for each address of a service.

use std::net::IpAddr;

use model::{Affinity, Backend, BackendState, L3n4Addr, Service, Source};
use tables::{BackendSet, Frontend, RemoteService, RemoteSlice};

use crate::ClientLocation;
use crate::nearest::nearest;

/// Returns the frontends of a service: one for each cluster IP and port. `given` contains the addresses assigned to the
/// service, which are used if it names none.
///
/// - Remote backends are only used if the service is global.
/// - Affinity `none` uses local and remote backends together. `local` uses remote ones only if no local backend is
///   active, and `remote` uses local ones only if no remote backend is healthy.
/// - If the service prefers near backends ([`model::Prefers`]), only those near `here` are used, if there are any.
/// - A backend must have the address family of the frontend, and a port with the same name.
/// - Terminating backends keep their connections. They get new ones only if no backend is active (KEP-1669).
pub fn frontends<'a>(
    service: &Service,
    given: &[IpAddr],
    local: impl Iterator<Item = &'a BackendSet>,
    remote: impl Iterator<Item = &'a RemoteService>,
    slices: impl Iterator<Item = &'a RemoteSlice>,
    here: Option<&ClientLocation>,
) -> Vec<Frontend> {
    let local: Vec<Backend> = local.flat_map(|set| set.backends.iter().cloned()).collect();
    let shared = remote.filter(|row| service.sharing.global && row.service.shared);
    let sliced = slices.filter(|_| service.sharing.global).flat_map(|row| row.slice.to_backends());
    let remote: Vec<Backend> = shared.flat_map(|row| row.service.to_backends()).chain(sliced).collect();
    let mut frontends = Vec::new();
    let ips = if service.wants_address() { given } else { &service.cluster_ips };
    for ip in ips.iter().filter(|_| !service.headless) {
        for port in &service.ports {
            let serves = |backend: &&Backend| {
                backend.addr.ip.is_ipv4() == ip.is_ipv4()
                    && backend.addr.proto == port.proto
                    && carries(backend, &port.name)
            };
            let mut all: Vec<Backend> = local.iter().chain(&remote).filter(serves).cloned().collect();
            nearest(service.prefers, here, &mut all);
            let (remote, local) = all.into_iter().partition(|backend| backend.source == Source::ClusterMesh);
            let chosen = choose(service.sharing.affinity, local, remote);
            let (backends, draining) = split(chosen);
            frontends.push(Frontend {
                addr: L3n4Addr::new(*ip, port.port, port.proto),
                service: service.name.clone(),
                backends,
                draining,
            });
        }
    }
    frontends
}

/// Compares port names if both sides have one, as in Cilium. A port without a name is the only one of its Service.
fn carries(backend: &Backend, name: &String) -> bool {
    name.is_empty() || backend.port_names.is_empty() || backend.port_names.contains(name)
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
        found
    };
    match (in_state(BackendState::Active), in_state(BackendState::Terminating)) {
        (active, terminating) if active.is_empty() => (terminating, Vec::new()),
        both => both,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::{
        ClusterId, ClusterName, EndpointSlice, GlobalService, Place, PortProto, Prefers, Protocol, ServiceName,
        ServicePort, Sharing, SliceEndpoint, SlicePort, TargetPort,
    };
    use tables::BackendSource;

    use super::*;

    fn backend(addr: &str, state: BackendState) -> Backend {
        let addr = L3n4Addr::new(addr.parse().unwrap(), 8080, Protocol::Tcp);
        let (port_names, place, cluster_id) = (vec!["http".to_owned()], Place::default(), ClusterId::NONE);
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
            None,
        );
        assert_eq!(made.len(), 2, "one frontend a family");
        let show = |backends: &[Backend]| {
            backends.iter().map(|backend| backend.addr.ip.to_string()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(format!("{} / {}", show(&made[0].backends), show(&made[0].draining)), expected);
        assert!(made[1].backends.is_empty(), "no IPv6 backend answers an IPv6 address");
    }

    #[test]
    fn names_of_ports_are_compared_where_both_sides_have_one() {
        for (service, backend, is_served) in
            [("http", "http", true), ("", "http", true), ("http", "", true), ("", "", true), ("http", "dns", false)]
        {
            let names = [backend.to_owned()].into_iter().filter(|name| !name.is_empty()).collect();
            let backend = Backend { port_names: names, ..self::backend("10.1.0.1", BackendState::Active) };
            assert_eq!(carries(&backend, &service.to_owned()), is_served, "{service:?} {:?}", backend.port_names);
        }
    }

    #[test]
    fn affinity_and_readiness_choose_backends() {
        let (one, two) = ("10.1.0.1", "10.2.0.1");
        check(false, Affinity::None, &[one], &[two], "10.1.0.1 / ");
        check(true, Affinity::None, &[one], &[two], "10.1.0.1 10.2.0.1 / ");
        check(true, Affinity::Local, &[one], &[two], "10.1.0.1 / ");
        check(true, Affinity::Local, &[], &[two], "10.2.0.1 / ");
        check(true, Affinity::Local, &["10.1.0.1!"], &[two], "10.2.0.1 / ");
        check(true, Affinity::Local, &["10.1.0.1!"], &[], "10.1.0.1 / ");
        check(true, Affinity::Remote, &[one], &[two], "10.2.0.1 / ");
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
                ipv4: true,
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
            let made = frontends(&service(sharing), &[], std::iter::empty(), std::iter::empty(), slices.iter(), None);
            let show =
                |backends: &[Backend]| backends.iter().map(|it| it.addr.to_string()).collect::<Vec<_>>().join(" ");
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
            None,
        );
        assert!(made[0].backends.is_empty());
        global.headless = true;
        assert!(frontends(&global, &[], std::iter::empty(), std::iter::empty(), std::iter::empty(), None).is_empty());
    }

    #[test]
    fn near_backends_are_preferred_while_there_are_any() {
        /// Each backend has a number, a node and zone hints, followed by `!` if it is terminating.
        fn check(prefers: Prefers, zone: Option<&str>, backends: &[&str], expected: &str) {
            let make = |text: &&str| {
                let words: Vec<&str> = text.trim_end_matches('!').split(' ').collect();
                let state = if text.ends_with('!') { BackendState::Terminating } else { BackendState::Active };
                let for_zones = words[2..].iter().map(|zone| (*zone).to_owned()).collect();
                let place = Place { node: Some(words[1].to_owned()), zone: None, for_zones };
                Backend { place, ..backend(&format!("10.1.0.{}", words[0]), state) }
            };
            let set = BackendSet {
                service: ServiceName::try_new("shop", "cart").unwrap(),
                source: BackendSource::Selector,
                backends: backends.iter().map(make).collect(),
            };
            let here = ClientLocation { node: "n1".to_owned(), zone: zone.map(str::to_owned) };
            let service = Service { prefers, ..service(Sharing::default()) };
            let made =
                frontends(&service, &[], std::iter::once(&set), std::iter::empty(), std::iter::empty(), Some(&here));
            let numbers = made[0].backends.iter().map(|it| it.addr.ip.to_string().replace("10.1.0.", ""));
            assert_eq!(numbers.collect::<Vec<_>>().join(" "), expected, "{prefers:?} {zone:?} {backends:?}");
        }
        let three = ["1 n1 a", "2 n2 b", "3 n2 a"];
        check(Prefers::Any, Some("a"), &three, "1 2 3");
        check(Prefers::SameNode, None, &three, "1");
        check(Prefers::SameNode, None, &["1 n1!", "2 n2"], "2");
        check(Prefers::SameZone, Some("a"), &three, "1 3");
        check(Prefers::SameZone, None, &three, "1 2 3");
        check(Prefers::SameZone, Some("c"), &three, "1 2 3");
        check(Prefers::SameZone, Some("a"), &["1 n1 a", "2 n2"], "1 2");
        check(Prefers::SameZone, Some("a"), &["1 n1 a", "2 n2!"], "1");
    }
}

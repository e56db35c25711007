use model::{Exposure, Protocol, Requirement, Selector, SelectorKey, ServicePort, ServiceTraits, TargetPort};

use super::*;

fn ip(last: u8) -> IpAddr {
    [192, 0, 2, last].into()
}

pub(crate) fn service(name: &str, port: u16, request: BalancerRequest) -> (Service, Assigned) {
    let target = TargetPort::Number(port);
    let exposure = Exposure { balancer: Some(request), wants_node_ports: true, ..Exposure::default() };
    let service = Service {
        name: name.parse().unwrap(),
        cluster_ips: Vec::new(),
        ports: vec![ServicePort { name: String::new(), port, proto: Protocol::Tcp, target, app_protocol: None }],
        selector: BTreeMap::new(),
        labels: BTreeMap::new(),
        headless: false,
        sharing: Default::default(),
        prefers: Default::default(),
        traits: ServiceTraits { exposure, ..ServiceTraits::default() },
    };
    (service, Assigned::default())
}

fn pool() -> BalancerPool {
    BalancerPool { blocks: vec![ip(1)..=ip(4)], ..BalancerPool::default() }
}

/// `expected` has the last byte of each Service's address, or 0. Address 1 is a node's.
#[track_caller]
fn check(pool: &BalancerPool, may_lack_pools: bool, services: &mut [(Service, Assigned)], expected: &[u8]) {
    let families = Families { ipv4: true, ipv6: true };
    services.iter_mut().for_each(|(_, held)| held.problem.clear());
    BalancerIps { pools: vec![pool], reserved: [ip(1)].into(), families, may_lack_pools }
        .assign(services.iter_mut().map(|(service, held)| (&*service, held)));
    for ((service, held), last) in services.iter().zip(expected) {
        assert_eq!(held.load_balancer_ips, Vec::from_iter((*last != 0).then(|| ip(*last))), "{}", service.name);
        assert_eq!(held.problem.is_empty(), *last != 0);
    }
}

#[test]
fn holders_come_before_wishes_and_wishes_before_the_rest() {
    let wish = |last| BalancerRequest { ips: vec![ip(last)], ..BalancerRequest::default() };
    let any = |name| service(name, 80, BalancerRequest::default());
    let mut all = vec![
        any("a/any"),
        service("a/two", 80, wish(2)),
        service("a/far", 80, wish(9)),
        service("a/node", 80, wish(1)),
    ];
    check(&pool(), false, &mut all, &[3, 2, 0, 0]);
    all.splice(..0, [service("a/late", 80, wish(3)), any("a/last"), any("a/too-many")]);
    check(&pool(), false, &mut all, &[0, 4, 0, 3, 2]);
}

#[test]
fn an_address_goes_only_when_its_pool_surely_has() {
    let mut all = ["a/old", "b/new"].map(|name| service(name, 80, BalancerRequest::default()));
    let only_a =
        Selector::try_new([Requirement::is(SelectorKey::any("io.kubernetes.service.namespace"), "a")]).unwrap();
    check(&BalancerPool { services: only_a, ..pool() }, false, &mut all, &[2, 0]);
    check(&BalancerPool { is_disabled: true, ..pool() }, false, &mut all, &[2, 0]);
    check(&BalancerPool::default(), true, &mut all, &[2, 0]);
    check(&BalancerPool::default(), false, &mut all, &[0, 0]);
}

#[test]
fn a_key_shares_an_address_between_other_ports_of_one_namespace() {
    let key = BalancerRequest { sharing_key: Some("k".to_owned()), ..BalancerRequest::default() };
    let mut all =
        [("a/x", 80), ("a/y", 81), ("a/z", 80), ("b/x", 82)].map(|(name, port)| service(name, port, key.clone()));
    check(&pool(), false, &mut all, &[2, 2, 3, 4]);
}

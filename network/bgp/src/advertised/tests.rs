use model::bgp::{self, AddressType, Advertisement, ServiceAdvertisement};
use model::{Backend, BackendState, ClusterId, L3n4Addr, Place, Protocol, Selector, Service, Source};
use tables::{FrontendKind, Outside};

use super::*;
use crate::peer::Afi;

struct Scene {
    advertised: Advertised,
    entries: Vec<Entry>,
    here: Here,
    services: Writer<ServiceRow>,
    frontends: Writer<Frontend>,
}

fn entry(length: Option<u8>, community: u32) -> Entry {
    let what = ServiceAdvertisement {
        services: Selector::all(),
        addresses: vec![AddressType::LoadBalancer],
        aggregation: [length, None],
    };
    let attributes =
        bgp::Attributes { communities: [community].into(), local_preference: Some(community), ..Default::default() };
    Entry {
        group: "tor".into(),
        afi: Afi::Ipv4,
        advertisement: Advertisement { what: bgp::Advertised::Services(what), attributes },
    }
}

fn backend(node: &str, state: BackendState, source: Source) -> Backend {
    let (addr, place) = (
        L3n4Addr::new([10, 1, 0, 1].into(), 80, Protocol::Tcp),
        Place { node: Some(node.into()), ..Place::default() }.into(),
    );
    Backend { addr, port_names: Vec::new(), state, place, cluster_id: ClusterId::NONE, source }
}

impl Scene {
    fn new(entries: Vec<Entry>) -> Self {
        let here = Here { node: "one".into(), ..Here::default() };
        Self {
            advertised: Advertised::new(statedb::table().0),
            entries,
            here,
            services: statedb::table().0,
            frontends: statedb::table().0,
        }
    }

    /// A Service at 203.0.113.N.
    fn set(&self, number: u8, change: impl FnOnce(&mut Service, &mut Frontend)) {
        let name = ServiceName::try_new("shop", &format!("s{number}")).unwrap();
        let (selector, labels, sharing, prefers, traits) = Default::default();
        let mut service = Service {
            name: name.clone(),
            cluster_ips: vec![],
            ports: vec![],
            headless: false,
            selector,
            labels,
            sharing,
            prefers,
            traits,
        };
        let (backends, draining, affinity_secs, source_ranges, outside, redirect) = Default::default();
        let (addr, kind) = (L3n4Addr::new([203, 0, 113, number].into(), 80, Protocol::Tcp), FrontendKind::LoadBalancer);
        let mut frontend =
            Frontend { addr, service: name, kind, backends, draining, affinity_secs, source_ranges, outside, redirect };
        change(&mut service, &mut frontend);
        self.services.upsert(ServiceRow { service: Arc::new(service) });
        self.frontends.upsert(frontend);
    }

    fn routes(&mut self, in_kernel: u64) -> Vec<String> {
        let (services, frontends) = (self.services.reader().snapshot(), self.frontends.reader().snapshot());
        let changed = frontends.iter().map(|row| row.service.clone()).collect();
        self.advertised.update(
            &self.entries,
            &self.here,
            BTreeSet::new(),
            Services { changed, services, frontends, in_kernel },
        );
        self.advertised.table.reader().snapshot().iter().map(|row| row.prefix.to_string()).collect()
    }
}

/// cilium/cilium#44803: nodes without a backend advertised a Service with the policy Local.
#[test]
fn a_node_advertises_what_it_has_backends_for() {
    use BackendState::{Active, Terminating};
    let (own, remote) = (Source::Kubernetes, Source::ClusterMesh);
    for (is_local, is_global, backends, expected) in [
        (false, false, vec![], "203.0.113.0/24"),
        (true, false, vec![], ""),
        (true, false, vec![backend("two", Active, own)], ""),
        (true, false, vec![backend("one", Terminating, own)], ""),
        (true, true, vec![backend("one", Active, remote)], ""),
        (true, false, vec![backend("one", Active, own)], "203.0.113.1/32"),
        (false, true, vec![backend("two", Active, remote)], ""),
        (false, true, vec![backend("two", Active, own)], "203.0.113.1/32"),
    ] {
        let mut scene = Scene::new(vec![entry(Some(24), 1)]);
        scene.set(1, |service, frontend| {
            (service.traits.exposure.is_local, service.sharing.global, frontend.backends) =
                (is_local, is_global, backends.clone())
        });
        assert_eq!(scene.routes(u64::MAX).concat(), expected, "local {is_local}, global {is_global}: {backends:?}");
    }
}

#[test]
fn an_address_waits_for_the_kernel_but_its_withdrawal_does_not() {
    let mut scene = Scene::new(vec![entry(None, 1)]);
    scene.set(1, |_, _| ());
    assert_eq!((scene.routes(0).len(), scene.routes(1).len()), (0, 1));
    scene.set(1, |_, frontend| frontend.affinity_secs = Some(1));
    assert_eq!(scene.routes(1).len(), 1, "a change withdraws nothing");
    scene.set(1, |_, frontend| frontend.outside = Some(Outside { is_leaving: true, ..Outside::default() }));
    assert_eq!(scene.routes(1).len(), 0);
}

#[test]
fn a_shared_prefix_has_all_attributes_and_goes_with_its_last_service() {
    let mut scene = Scene::new(vec![entry(Some(24), 2), entry(Some(24), 1)]);
    scene.here.has_legacy_origin = true;
    [1, 2].into_iter().for_each(|number| scene.set(number, |_, _| ()));
    scene.routes(u64::MAX);
    let expected = Attributes {
        communities: vec![1, 2],
        large_communities: vec![],
        local_preference: Some(2),
        is_incomplete: true,
    };
    assert_eq!(
        scene.advertised.table.reader().snapshot().iter().map(|row| &*row.attributes).collect::<Vec<_>>(),
        [&expected]
    );
    for (number, left) in [(1, 1), (2, 0)] {
        scene.set(number, |service, _| service.traits.exposure.class = Some("another".into()));
        assert_eq!(scene.routes(u64::MAX).len(), left);
    }
}

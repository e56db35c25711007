//! The lifecycle, told by its effects.

use model::{ClusterName, LabelFilter};
use statedb::{Writer, table};
use tables::MacAddr;

use super::*;

struct Bench {
    core: Core,
    pods: Writer<Pod>,
    namespaces: Writer<Namespace>,
    now: Instant,
}

fn request(container: &str, ip: &str) -> CreateRequest {
    CreateRequest {
        host_ports: Vec::new(),
        container_id: container.into(),
        netns: "/run/netns/pod".into(),
        container_ifname: "eth0".into(),
        host_ifname: "lxc1".into(),
        host_ifindex: 7,
        mac: MacAddr::default(),
        host_mac: MacAddr::default(),
        ipv4: ip.parse().ok(),
        ipv6: None,
        namespace: "shop".into(),
        pod_name: container.into(),
        pod_uid: None,
        labels: Default::default(),
        named_ports: Vec::new(),
    }
}

impl Bench {
    fn new() -> Self {
        let core = Core::new(Labelling {
            cluster: ClusterName::try_new("east").unwrap(),
            filter: LabelFilter::default(),
            fixed: "130=cart".parse().unwrap(),
            requires_objects: false,
        });
        Self { core, pods: table().0, namespaces: table().0, now: Instant::now() }
    }

    fn pod(&mut self, name: &str, app: &str) {
        let labels = [("app".to_owned(), app.to_owned())].into();
        let (service_account, named_ports) = ("default".into(), Vec::new());
        self.pods.upsert(Pod {
            namespace: "shop".into(),
            name: name.into(),
            uid: None,
            labels,
            service_account,
            named_ports,
            pools: Default::default(),
            details: tables::PodDetails::default(),
        });
        self.core.handle_objects(self.now, &self.pods.reader().snapshot(), &self.namespaces.reader().snapshot());
    }

    fn create(&mut self, container: &str, ip: &str) -> Result<EndpointId, CreateError> {
        let (pods, namespaces) = (self.pods.reader().snapshot(), self.namespaces.reader().snapshot());
        self.core.handle_create(self.now, request(container, ip), &pods, &namespaces)
    }

    fn grant(&mut self, app: &str, answer: Grant) {
        let labels = self.core.requests.keys().find(|labels| labels.value(None, "app") == Some(app)).cloned();
        self.core.handle_grant(self.now, labels.expect("somebody asked"), Some(answer));
    }

    fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.core.handle_timeout(self.now);
    }

    /// What is to be done, a word each.
    fn effects(&mut self) -> String {
        let app = |labels: &Labels| labels.value(None, "app").unwrap_or("-").to_owned();
        let show = |effect| match effect {
            Effect::Upsert(row) => {
                let identity = row.identity.map_or_else(String::new, |identity| format!("={identity}"));
                format!("{}{identity}:{}", row.id, row.state)
            }
            Effect::Remove(id) => format!("remove-{id}"),
            Effect::Request(labels) => format!("request-{}", app(&labels)),
            Effect::Release(labels) => format!("release-{}", app(&labels)),
            Effect::Created(id) => format!("created-{id}"),
            Effect::Failed(id, _) => format!("failed-{id}"),
        };
        std::iter::from_fn(|| self.core.poll_effect()).map(show).collect::<Vec<_>>().join(" ")
    }
}

const ID: Grant = Grant::Identity(NumericIdentity::new(1000));

#[test]
fn create_waits_for_identity_then_for_the_datapath() {
    let mut bench = Bench::new();
    bench.pod("cart", "cart");
    let id = bench.create("cart", "10.0.0.2").unwrap();
    assert_eq!(bench.effects(), "1:waiting-for-identity request-cart");
    bench.grant("cart", ID);
    assert_eq!(bench.effects(), "1=1000:regenerating");
    bench.core.handle_realized(id, NumericIdentity::new(7));
    assert_eq!(bench.effects(), "", "another identity is not what was asked for");
    bench.core.handle_realized(id, NumericIdentity::new(1000));
    assert_eq!(bench.effects(), "1=1000:ready created-1");
    assert_eq!(bench.core.poll_timeout(), None);
}

#[test]
fn without_a_pod_object_the_endpoint_becomes_init_and_labels_may_come_later() {
    let mut bench = Bench::new();
    let id = bench.create("cart", "10.0.0.2").unwrap();
    assert_eq!(bench.effects(), "1:waiting-for-identity");
    bench.pass(4);
    assert_eq!(bench.effects(), "");
    bench.pass(1);
    assert_eq!(bench.effects(), "1=5:regenerating");
    bench.core.handle_realized(id, NumericIdentity::INIT);
    assert_eq!(bench.effects(), "1=5:ready created-1");
    bench.pod("cart", "cart");
    bench.grant("cart", ID);
    assert_eq!(bench.effects(), "request-cart 1=1000:regenerating");
}

#[test]
fn no_identity_in_time_fails_and_leaves_nothing_behind() {
    let mut bench = Bench::new();
    bench.pod("cart", "cart");
    bench.create("cart", "10.0.0.2").unwrap();
    bench.effects();
    bench.grant("cart", Grant::Failed("kvstore is down".into()));
    bench.pass(5);
    assert_eq!(bench.effects(), "failed-1 remove-1 release-cart");
    bench.create("cart", "10.0.0.2").unwrap();
    bench.grant("cart", ID);
    assert!(bench.effects().ends_with("2=1000:regenerating"));
    bench.pass(10);
    assert_eq!(bench.effects(), "failed-2 remove-2 release-cart");
}

#[test]
fn a_held_label_set_is_granted_at_once_with_the_store_down() {
    let mut bench = Bench::new();
    bench.pod("one", "cart");
    bench.pod("two", "cart");
    bench.create("one", "10.0.0.2").unwrap();
    bench.grant("cart", ID);
    bench.effects();
    bench.create("two", "10.0.0.3").unwrap();
    assert_eq!(bench.effects(), "2:waiting-for-identity 2=1000:regenerating");
    bench.core.handle_delete(EndpointId(1));
    assert_eq!(bench.effects(), "failed-1 remove-1", "the second endpoint still uses the labels");
}

#[test]
fn relabelled_endpoint_keeps_its_identity_until_the_next_is_granted() {
    let mut bench = Bench::new();
    bench.pod("cart", "cart");
    let id = bench.create("cart", "10.0.0.2").unwrap();
    bench.grant("cart", ID);
    bench.core.handle_realized(id, NumericIdentity::new(1000));
    bench.effects();
    bench.pod("cart", "batch");
    assert_eq!(bench.effects(), "request-batch release-cart");
    bench.grant("batch", Grant::Identity(NumericIdentity::new(1001)));
    assert_eq!(bench.effects(), "1=1001:regenerating");
}

#[test]
fn second_create_of_a_sandbox_replaces_and_a_used_address_is_refused() {
    let mut bench = Bench::new();
    bench.create("cart", "10.0.0.2").unwrap();
    bench.create("cart", "10.0.0.2").unwrap();
    assert!(bench.effects().contains("failed-1 remove-1"));
    let refused = bench.create("web", "10.0.0.2").unwrap_err();
    assert_eq!(refused.to_string(), "address 10.0.0.2 is in use by endpoint 2");
}

#[test]
fn restored_endpoint_keeps_its_number_identity_and_request() {
    let mut bench = Bench::new();
    bench.pod("cart", "cart");
    let id = bench.create("cart", "10.0.0.2").unwrap();
    bench.grant("cart", ID);
    bench.core.handle_realized(id, NumericIdentity::new(1000));
    let row = bench.core.entries[&id].row.clone();
    let mut again = Bench::new();
    again.core.handle_restore(row);
    assert_eq!(again.effects(), "request-cart 1=1000:restoring");
    again.core.handle_realized(id, NumericIdentity::new(1000));
    assert_eq!(again.effects(), "1=1000:ready");
    assert_eq!(again.create("web", "10.0.0.3").unwrap(), EndpointId(2));
}

/// A fixed identity needs no store: nobody allocates it, and nobody else can have its number.
#[test]
fn a_pod_that_names_a_fixed_identity_gets_it_without_asking() {
    let mut bench = Bench::new();
    let labels = [("io.cilium.fixed-identity".to_owned(), "cart".to_owned())].into();
    let pod = |labels| Pod {
        namespace: "shop".into(),
        name: "a".into(),
        uid: None,
        labels,
        service_account: "default".into(),
        named_ports: Vec::new(),
        pools: Default::default(),
        details: tables::PodDetails::default(),
    };
    bench.pods.upsert(pod(labels));
    let id = bench.create("a", "10.0.0.9").unwrap();
    bench.effects();
    assert!(bench.core.requests.is_empty(), "nothing is allocated");
    let row = bench.core.entries[&id].row.clone();
    assert_eq!((row.identity, row.labels.to_string().as_str()), (Some(NumericIdentity::new(130)), "reserved:cart"));
    bench.core.handle_realized(id, NumericIdentity::new(130));
    assert!(bench.effects().contains("created"), "the create ends");
    // The label goes: from now on it is a pod like others, and the old identity holds until there is another.
    bench.pod("a", "cart");
    assert_eq!(bench.core.requests.len(), 1);
    assert_eq!(bench.core.entries[&id].row.identity, Some(NumericIdentity::new(130)));
    bench.grant("cart", Grant::Identity(NumericIdentity::new(65_600)));
    assert_eq!(bench.core.entries[&id].row.identity, Some(NumericIdentity::new(65_600)));
    // After a restart a fixed number is not asked for either.
    let mut again = Bench::new();
    again.core.handle_restore(row);
    assert!(again.core.requests.is_empty());
}

fn connect_with_labels(bench: &mut Bench, container: &str) -> EndpointId {
    let labels = model::GivenLabels::try_new([("app", "web"), ("pod-template-hash", "7d9")]).unwrap();
    let request = CreateRequest { labels, ..request(container, "10.0.0.2") };
    let (pods, namespaces) = (bench.pods.reader().snapshot(), bench.namespaces.reader().snapshot());
    bench.core.handle_create(bench.now, request, &pods, &namespaces).unwrap()
}

/// On a host without Kubernetes every pod was `reserved:init`: no policy could select it.
#[test]
fn labels_from_cni_make_the_identity_that_a_pod_object_would_make() {
    let mut bench = Bench::new();
    let id = connect_with_labels(&mut bench, "web");
    assert_eq!(bench.effects(), "1:waiting-for-identity request-web", "it does not wait for a Pod object");
    let of_cni = bench.core.requests.keys().next().cloned().unwrap();
    bench.core.handle_delete(id);
    bench.pod("web", "web");
    bench.create("web", "10.0.0.2").unwrap();
    assert_eq!(bench.core.requests.keys().collect::<Vec<_>>(), [&of_cni]);
}

#[test]
fn labels_from_cni_give_way_to_a_pod_object_for_good() {
    let mut bench = Bench::new();
    let id = connect_with_labels(&mut bench, "web");
    bench.grant("web", ID);
    bench.core.handle_realized(id, NumericIdentity::new(1000));
    bench.effects();
    bench.pod("web", "batch");
    assert_eq!(bench.effects(), "request-batch release-web");
    bench.grant("batch", Grant::Identity(NumericIdentity::new(1001)));
    bench.core.handle_realized(id, NumericIdentity::new(1001));
    bench.effects();
    bench.pods.delete(&("shop".into(), "web".into()));
    bench.core.handle_objects(bench.now, &bench.pods.reader().snapshot(), &bench.namespaces.reader().snapshot());
    assert_eq!(bench.effects(), "", "an object that is gone changes nothing");
}

/// Labels of the namespace are part of the identity: a restarted agent must not take them away until it has read them.
#[test]
fn restored_endpoint_keeps_labels_from_cni_and_from_its_namespace() {
    let mut bench = Bench::new();
    let shop = |labels| Namespace { name: "shop".into(), labels, pools: Default::default(), is_global: None };
    bench.namespaces.upsert(shop([("team".to_owned(), "a".to_owned())].into()));
    let id = connect_with_labels(&mut bench, "web");
    bench.grant("web", ID);
    let row = bench.core.entries[&id].row.clone();
    assert!(row.labels.to_string().contains("io.cilium.k8s.namespace.labels.team=a"), "{}", row.labels);
    let mut again = Bench::new();
    again.core.handle_restore(row);
    again.core.handle_objects(again.now, &again.pods.reader().snapshot(), &again.namespaces.reader().snapshot());
    assert_eq!(again.effects(), "request-web 1=1000:restoring");
    again.namespaces.upsert(shop(Default::default()));
    again.core.handle_objects(again.now, &again.pods.reader().snapshot(), &again.namespaces.reader().snapshot());
    assert_eq!(again.effects(), "request-web release-web", "the namespace has lost its label");
}

#[test]
fn an_endpoint_without_labels_says_how_to_give_them() {
    let mut bench = Bench::new();
    let id = bench.create("web", "10.0.0.2").unwrap();
    assert_eq!(crate::without_labels(&bench.core.entries[&id].row), None, "a Pod object may still come");
    bench.pass(5);
    let warning = crate::without_labels(&bench.core.entries[&id].row).unwrap();
    for part in ["no Pod object shop/web", "args.cni.labels", "K8S_POD_LABELS="] {
        assert!(warning.contains(part), "{warning}");
    }
}

/// A pod that is made anew under the same name must never get the identity of its predecessor, whose object may still be there.
#[test]
fn a_pod_waits_for_its_own_object_and_not_that_of_its_predecessor() {
    let mut bench = Bench::new();
    bench.core.labelling.requires_objects = true;
    let pod = |uid: &str, app: &str| Pod {
        namespace: "shop".into(),
        name: "a".into(),
        uid: Some(uid.into()),
        labels: [("app".to_owned(), app.to_owned())].into(),
        service_account: "default".into(),
        named_ports: Vec::new(),
        pools: Default::default(),
        details: tables::PodDetails::default(),
    };
    bench.pods.upsert(pod("1", "old"));
    let create = |bench: &mut Bench| {
        let request = CreateRequest { pod_uid: Some("2".into()), ..request("a", "10.0.0.9") };
        let (pods, namespaces) = (bench.pods.reader().snapshot(), bench.namespaces.reader().snapshot());
        bench.core.handle_create(bench.now, request, &pods, &namespaces).unwrap()
    };
    let id = create(&mut bench);
    assert!(bench.core.requests.is_empty(), "the predecessor's labels are not used");
    bench.pass(6);
    let error = CreateError::NoPod { pod: "shop/a".to_owned(), seconds: 5 };
    let effects: Vec<Effect> = std::iter::from_fn(|| bench.core.poll_effect()).collect();
    assert!(effects.contains(&Effect::Failed(id, error)), "the runtime tries again: {effects:?}");

    create(&mut bench);
    bench.pods.upsert(pod("2", "new"));
    bench.core.handle_objects(bench.now, &bench.pods.reader().snapshot(), &bench.namespaces.reader().snapshot());
    let wanted: Vec<_> =
        bench.core.requests.keys().map(|labels| labels.value(None, "app").unwrap().to_owned()).collect();
    assert_eq!(wanted, ["new"]);
}

/// Otherwise an upgrade would give nearly every pod of a cluster a new identity at once.
#[test]
fn named_ports_are_labels_except_for_a_pod_that_ran_before_they_were() {
    let labelling = Bench::new().core.labelling;
    let mut bench = Bench::new();
    bench.pod("cart", "cart");
    bench.create("cart", "10.0.0.2").unwrap();
    bench.grant("cart", ID);
    let mut effects = std::iter::from_fn(|| bench.core.poll_effect()).collect::<Vec<_>>();
    let Some(Effect::Upsert(running)) = effects.pop() else { panic!("{effects:?}") };
    let named_ports = vec!["http:80".parse().unwrap()];
    let pod = Pod::clone(bench.pods.reader().snapshot().iter().next().unwrap());
    bench.pods.upsert(Pod { named_ports: named_ports.clone(), ..pod });
    let ports = |row: &Endpoint| {
        let (pods, namespaces) = (bench.pods.reader().snapshot(), bench.namespaces.reader().snapshot());
        model::NamedPort::of_labels(&labelling.describe(row, None, &pods, &namespaces).unwrap().0)
    };
    let upgraded = Endpoint { named_ports: named_ports.clone(), ..*running.clone() };
    assert_eq!(ports(&upgraded), []);
    assert_eq!(ports(&Endpoint { identity: None, ..upgraded }), named_ports, "a new pod");
    assert_eq!(ports(&running), named_ports, "its ports have changed");
}

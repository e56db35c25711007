//! Tests with two pods of one app and a client, whose policies are refused.

use std::time::Duration;

use model::{DefaultDeny, Requirement, RuleEntry, RuleResource, Selector, SelectorKey};
use statedb::{Reader, Writer};
use tables::{Alarm, EndpointState};

use super::*;

fn labels(text: &str) -> Labels {
    text.split(',').map(|label| label.parse::<model::Label>().unwrap()).collect()
}

fn pod(id: u16, name: &str, app: &str) -> Endpoint {
    Endpoint {
        id: EndpointId(id),
        container_id: name.into(),
        netns: "".into(),
        container_ifname: "eth0".into(),
        host_ifname: format!("lxc{id}").into(),
        host_ifindex: id.into(),
        mac: Default::default(),
        host_mac: Default::default(),
        ipv4: None,
        ipv6: None,
        namespace: "shop".into(),
        pod_name: name.into(),
        pod_uid: None,
        service_account: "".into(),
        named_ports: Vec::new(),
        host_ports: Vec::new(),
        given_labels: Default::default(),
        labels: labels(&format!("k8s:app={app},k8s:io.kubernetes.pod.namespace=shop")),
        identity: Some(NumericIdentity::new(70_000 + u32::from(id))),
        state: EndpointState::Ready,
    }
}

fn app(value: &str) -> Selector {
    Selector::try_new([Requirement::is(SelectorKey::k8s("app"), value)]).unwrap()
}

/// Returns a rule in force that denies all ingress.
fn closes(subject: &str) -> PolicyRule {
    let resource = RuleResource::new("shop", subject);
    let ingress = vec![RuleEntry { peers: Some(Vec::new()), ..RuleEntry::default() }];
    let default_deny = DefaultDeny { ingress: true, egress: false };
    PolicyRule {
        rule: Arc::new(Rule {
            resource,
            subject: app(subject),
            ingress,
            egress: vec![],
            default_deny,
            missing: vec![],
        }),
        index: 0,
    }
}

pub(crate) fn refused(name: &str, subject: Option<&str>) -> RefusedPolicy {
    RefusedPolicy {
        kind: "NetworkPolicy".into(),
        resource: RuleResource {
            namespace: "shop".into(),
            name: name.into(),
            kind: model::PolicyKind::Kubernetes,
            file: Some("web.yaml".into()),
            line: Some(3),
        },
        reason: "not supported".into(),
        cause: "kind not supported".into(),
        subject: subject.map(app),
        ingress: true,
        egress: false,
        is_held: false,
    }
}

/// The tables of one node.
struct World {
    endpoints: (Writer<Endpoint>, Reader<Endpoint>),
    rules: (Writer<PolicyRule>, Reader<PolicyRule>),
    options: policy::Options,
}

impl World {
    fn new() -> Self {
        let options = policy::Options {
            enable: EnablePolicy::Default,
            ..policy::Options::new("east", model::Aggregates::default())
        };
        let world = Self { endpoints: statedb::table(), rules: statedb::table(), options };
        for row in [pod(1, "web", "web"), pod(2, "web-2", "web"), pod(3, "client", "client")] {
            world.endpoints.0.upsert(row);
        }
        world
    }

    fn says(&self, policy: &RefusedPolicy) -> (bool, String) {
        let effect = Node::new(self.endpoints.1.snapshot(), &self.rules.1.snapshot(), &self.options).effect(policy);
        (effect.is_felt(), sentence(policy, &effect))
    }
}

/// The pods were unprotected, and `policy get` showed nothing.
#[test]
fn pods_that_are_open_without_a_policy_are_named() {
    let mut world = World::new();
    let says = |world: &World, policy: &RefusedPolicy, felt: bool, expected: &str| {
        assert_eq!(world.says(policy), (felt, expected.to_owned()), "{policy:?}");
    };
    let web = refused("web", Some("web"));
    says(&world, &web, true, "open without it on this node: ingress of shop/web, shop/web-2");
    let both = RefusedPolicy { egress: true, ..web.clone() };
    says(&world, &both, true, "open without it on this node: ingress and egress of shop/web, shop/web-2");
    says(&world, &refused("till", Some("till")), false, "it selects no pod of this node");
    let unread = refused("web", None);
    says(&world, &unread, true, "the pods that it selects are unknown: any pod of namespace shop may be open");

    world.rules.0.upsert(closes("web"));
    says(
        &world,
        &web,
        true,
        "other policies restrict its pods on this node, so traffic that only this one allows is dropped",
    );
    says(&world, &both, true, "open without it on this node: egress of shop/web, shop/web-2");
    let held = RefusedPolicy { is_held: true, ..web.clone() };
    says(&world, &held, true, "its last valid version stays in force");
    let wider = RefusedPolicy { subject: Some(Selector::all()), ..held };
    let expected = "its last valid version stays in force; open without it on this node: ingress of shop/client";
    says(&world, &wider, true, expected);

    world.options.enable = EnablePolicy::Never;
    says(&world, &unread, false, "this agent enforces no policy (--enable-policy=never)");
}

#[test]
fn a_policy_is_meant_for_whom_it_selects_in_its_directions() {
    let web = labels("k8s:app=web,k8s:io.kubernetes.pod.namespace=shop");
    let elsewhere = labels("k8s:app=web,k8s:io.kubernetes.pod.namespace=bank");
    let (known, unread) = (refused("web", Some("web")), refused("web", None));
    assert!(is_meant_for(&known, &web, Direction::Ingress) && !is_meant_for(&known, &web, Direction::Egress));
    assert!(is_meant_for(&unread, &web, Direction::Ingress) && !is_meant_for(&unread, &elsewhere, Direction::Ingress));
    let mut clusterwide = unread;
    clusterwide.resource.namespace = "".into();
    assert!(is_meant_for(&clusterwide, &elsewhere, Direction::Ingress));
    assert_eq!(title(&clusterwide), "NetworkPolicy web");
}

#[tokio::test(start_paused = true)]
async fn an_alarm_stays_while_a_policy_is_refused_and_follows_its_pods() {
    let world = World::new();
    let ((refusals, policies), (alarms, seen)) = (statedb::table(), statedb::table::<Alarm>());
    let inputs = Inputs {
        policies,
        endpoints: world.endpoints.1.clone(),
        rules: world.rules.1.clone(),
        alarms: alarms.clone(),
        options: world.options.clone(),
        host: None,
    };
    let says = async |text: &str, degrades: bool| {
        let said = |alarm: &Alarm| alarm.message.contains(text) && alarm.degrades == degrades;
        seen.wait_for(|alarms| alarms.iter().any(|alarm| said(alarm))).await;
    };
    let name: Arc<str> = "k8s/web.yaml:3".into();
    let story = async {
        refusals.upsert(refused("web", Some("web")));
        says(
            "NetworkPolicy shop/web is refused: not supported; open without it on this node: ingress of shop/web, ",
            true,
        )
        .await;
        assert_eq!(seen.snapshot().get(&name).unwrap().cause.as_deref(), Some("kind not supported"));
        // The part that reads manifests deletes the alarms of a file when it reads it again.
        alarms.delete(&name);
        says("open without it", true).await;
        world.rules.0.upsert(closes("web"));
        says("other policies restrict", true).await;
        // A second object in the same line, and then an alarm of another part under the same name.
        refusals.upsert(refused("web-2", Some("web")));
        let names = async |expected: &[&str]| {
            seen.wait_for(|alarms| alarms.iter().map(|alarm| &*alarm.name).eq(expected.iter().copied())).await;
        };
        let (first, second) = ("k8s/web.yaml:3/NetworkPolicy shop/web", "k8s/web.yaml:3/NetworkPolicy shop/web-2");
        names(&[&name, second]).await;
        alarms.upsert(Alarm::notice(Arc::clone(&name), "it stands there twice"));
        names(&[&name, first, second]).await;
        assert_eq!(&*seen.snapshot().get(&name).unwrap().message, "it stands there twice");
        alarms.delete(&name);
        names(&[&name, second]).await;
        refusals.write(|txn| txn.retain(|_| false));
        seen.wait_for(|alarms| alarms.is_empty()).await;
    };
    tokio::select! {
        () = run(inputs) => panic!("it ended"),
        done = tokio::time::timeout(Duration::from_secs(60), story) => done.unwrap(),
    }
}

//! Checks which packets each form of L3 and L4 policy allows. The verdicts must be those of Cilium. Rows are looked up
//! as in the datapath.

use model::{
    Action, Aggregates, DefaultDeny, Direction, Entity, Peer, PortPrefix, PortProto, PortRule, Ports, RuleEntry,
    RuleResource, Selector, SelectorKey,
};
use tables::PolicyVerdict;

use super::*;
use crate::EnablePolicy;

/// Test identities: `FE`, `FEp`, `BE` and `DNS` are in cluster c1, `FE2` and `BE2` in cluster c2. The others are nodes
/// and the world.
const FIXTURE: [(&str, u32, &str); 9] = [
    ("H1", 1, "reserved:host"),
    ("H2", 6, "reserved:remote-node"),
    ("X7", 9, "reserved:world-ipv4"),
    ("FE", 65537, "k8s:app=frontend,k8s:io.kubernetes.pod.namespace=default,k8s:io.cilium.k8s.policy.cluster=c1"),
    ("FEp", 65538, "k8s:app=frontend,k8s:io.kubernetes.pod.namespace=prod,k8s:io.cilium.k8s.policy.cluster=c1"),
    ("BE", 65539, "k8s:app=backend,k8s:io.kubernetes.pod.namespace=default,k8s:io.cilium.k8s.policy.cluster=c1"),
    (
        "DNS",
        65540,
        "k8s:k8s-app=kube-dns,k8s:io.kubernetes.pod.namespace=kube-system,k8s:io.cilium.k8s.policy.cluster=c1",
    ),
    ("FE2", 131_073, "k8s:app=frontend,k8s:io.kubernetes.pod.namespace=default,k8s:io.cilium.k8s.policy.cluster=c2"),
    ("BE2", 131_074, "k8s:app=backend,k8s:io.kubernetes.pod.namespace=prod,k8s:io.cilium.k8s.policy.cluster=c2"),
];

const C1: Aggregates = Aggregates { first: 65_536, last: 131_071 };

fn id(name: &str) -> NumericIdentity {
    let found = FIXTURE.iter().find(|(fixture, ..)| *fixture == name);
    NumericIdentity::new(found.expect("a name of the fixture").1)
}

fn labels(text: &str) -> Labels {
    text.split(',').map(|label| label.parse().unwrap()).collect()
}

fn core(enable: EnablePolicy) -> Core {
    let mut core = Core::new(Options { enable, ..Options::new("c1", C1) });
    for (_, number, text) in FIXTURE {
        core.handle_identity(NumericIdentity::new(number), labels(text));
    }
    core
}

/// Parses `key=value` pairs, separated by commas. The value `*` means that the key must exist.
fn selector(text: &str) -> Selector {
    let requirement = |pair: &str| {
        let (key, value) = pair.split_once('=').unwrap();
        let key = SelectorKey::any(match key {
            "ns" => model::keys::POD_NAMESPACE,
            "cluster" => model::keys::POLICY_CLUSTER,
            other => other,
        });
        if value == "*" { model::Requirement::exists(key) } else { model::Requirement::is(key, value) }
    };
    Selector::try_new(text.split(',').filter(|pair| !pair.is_empty()).map(requirement)).unwrap()
}

fn endpoints(text: &str) -> Option<Vec<Peer>> {
    Some(vec![Peer::Endpoints(selector(text))])
}

fn entity(entity: Entity) -> Option<Vec<Peer>> {
    Some(vec![Peer::Entity(entity)])
}

fn ports(text: &str) -> Vec<PortProto> {
    let port = |port: &str| {
        let (number, proto) = port.split_once('/').unwrap();
        PortProto::new(number.parse().unwrap(), proto.parse().unwrap())
    };
    text.split(',').filter(|port| !port.is_empty()).map(port).collect()
}

fn rule(name: &str, subject: &str, direction: Direction, entries: Vec<(Option<Vec<Peer>>, &str)>) -> Arc<Rule> {
    let entry = |(peers, text): (_, &str)| RuleEntry {
        peers,
        ports: ports(text).into_iter().map(Into::into).collect(),
        action: Action::Allow,
        authentication: None,
    };
    let entries: Vec<_> = entries.into_iter().map(entry).collect();
    let denies = !entries.is_empty();
    let (ingress, egress) = match direction {
        Direction::Ingress => (entries, Vec::new()),
        Direction::Egress => (Vec::new(), entries),
    };
    let default_deny = DefaultDeny {
        ingress: denies && direction == Direction::Ingress,
        egress: denies && direction == Direction::Egress,
    };
    let resource = RuleResource::new("default", name);
    Arc::new(Rule { resource, subject: selector(subject), ingress, egress, default_deny, missing: Vec::new() })
}

fn install(core: &mut Core, rule: &Arc<Rule>) {
    let key = (Arc::clone(&rule.resource.namespace), Arc::clone(&rule.resource.name), rule.resource.kind, 0);
    core.handle_rule(key, Some(Arc::clone(rule)));
}

/// Applies operations to the rows; returns the number of operations.
fn apply(rows: &mut BTreeMap<PolicyKey, PolicyMapRow>, ops: Vec<RowOp>) -> usize {
    let count = ops.len();
    for op in ops {
        match op {
            RowOp::Upsert(row) => drop(rows.insert(row.key, row)),
            RowOp::Delete(key) => drop(rows.remove(&key)),
        }
    }
    count
}

/// Looks up a packet as the datapath does: the longest port match for the identity, its aggregate and identity 0.
fn allowed(
    rows: &BTreeMap<PolicyKey, PolicyMapRow>,
    set: NumericIdentity,
    direction: Direction,
    remote: NumericIdentity,
    packet: PortProto,
) -> bool {
    let find =
        |remote| PortPrefix::covering(packet).find_map(|port| rows.get(&PolicyKey { set, direction, remote, port }));
    C1.lookups(remote).filter_map(find).map(|row| row.verdict).max() == Some(PolicyVerdict::Allow)
}

/// Checks verdicts for packets to BE. Cases are separated by commas: `FE:8080/TCP A` means that a packet from FE is
/// allowed, `D` that it is denied.
#[track_caller]
fn check(enable: EnablePolicy, rules: &[Arc<Rule>], expected: &str) {
    let mut core = core(enable);
    for rule in rules {
        install(&mut core, rule);
    }
    core.handle_local(id("BE"), Some(labels(FIXTURE[5].2)));
    let mut rows = BTreeMap::new();
    apply(&mut rows, core.resolve());
    for case in expected.split(", ") {
        let (packet, verdict) = case.split_once(' ').unwrap();
        let (peer, port) = packet.split_once(':').unwrap_or((packet, "8080/TCP"));
        let port = ports(port)[0];
        let found = allowed(&rows, id("BE"), Direction::Ingress, id(peer), port);
        assert_eq!(if found { "A" } else { "D" }, verdict, "{case}; rows: {rows:#?}");
    }
}

fn ingress(entries: Vec<(Option<Vec<Peer>>, &str)>) -> Arc<Rule> {
    rule("rule", "app=backend", Direction::Ingress, entries)
}

#[test]
fn verdict_table() {
    let default = EnablePolicy::Default;
    check(default, &[], "FE A, X7 A, FE2 A");
    check(default, &[ingress(vec![(Some(vec![]), "")])], "FE D, X7 D, H1 A");
    check(default, &[ingress(vec![])], "FE A");
    let local = "ns=default,cluster=c1";
    check(default, &[ingress(vec![(endpoints(local), "")])], "FE A, FEp D, FE2 D, X7 D, H2 D");
    check(default, &[ingress(vec![(endpoints("ns=default"), "")])], "FE A, FE2 A, FEp D");
    check(default, &[ingress(vec![(Some(vec![]), "8080/TCP")])], "FE D, X7 D, H1 A");
    let frontend = "app=frontend,ns=default,cluster=c1";
    let seven = ingress(vec![(endpoints(frontend), "8080/TCP")]);
    check(default, std::slice::from_ref(&seven), "FE A, FE:8081/TCP D, FE:8080/UDP D, FE:8/ICMP D, FEp D");
    check(default, &[ingress(vec![(None, "8080/TCP")])], "FE A, FEp A, FE2 A, X7 A, FE:8081/TCP D");
    check(default, &[ingress(vec![(None, "0/TCP")])], "FE:9/TCP A, X7 A, FE:9/UDP D");
    check(default, &[ingress(vec![(None, "53/ANY")])], "FE:53/TCP A, FE:53/UDP A, FE D");
    check(default, &[ingress(vec![(endpoints("app=frontend,ns=prod"), "")])], "FEp A, FE D");
    check(default, &[ingress(vec![(endpoints("ns=*,cluster=c1"), "")])], "FE A, FEp A, DNS A, FE2 D, X7 D, H2 D");
    check(default, &[ingress(vec![(entity(Entity::Cluster), "")])], "FE A, FEp A, H2 A, FE2 D, X7 D");
    check(default, &[ingress(vec![(entity(Entity::World), "")])], "X7 A, FE D, FE2 D, H2 D");
    check(default, &[ingress(vec![(entity(Entity::All), "")])], "FE A, FE2 A, X7 A, H2 A");
    check(default, &[ingress(vec![(entity(Entity::RemoteNode), "")])], "H2 A, FE D");
    check(EnablePolicy::Always, &[], "FE D, X7 D, H1 A");
    check(EnablePolicy::Never, &[ingress(vec![(Some(vec![]), "")])], "FE A, X7 A");
}

/// With deny by default on every node, other nodes considered the tunnel to be broken.
#[test]
fn the_health_endpoint_is_open_until_a_rule_selects_it() {
    let mut core = core(EnablePolicy::Always);
    core.handle_local(NumericIdentity::HEALTH, Some(labels("reserved:health")));
    let mut rows = BTreeMap::new();
    apply(&mut rows, core.resolve());
    let packet = ports("4240/TCP")[0];
    let open =
        |rows: &BTreeMap<_, _>, peer| allowed(rows, NumericIdentity::HEALTH, Direction::Ingress, id(peer), packet);
    assert!(open(&rows, "H2") && open(&rows, "FE"));
    let mut rule = Rule::clone(&ingress(vec![(entity(Entity::RemoteNode), "")]));
    rule.subject = Selector::default();
    install(&mut core, &Arc::new(rule));
    apply(&mut rows, core.resolve());
    assert!(open(&rows, "H2") && !open(&rows, "FE"), "{rows:#?}");
}

#[test]
fn rule_without_default_deny_denies_nothing() {
    let mut open = Rule::clone(&ingress(vec![(endpoints("app=frontend"), "8080/TCP")]));
    open.default_deny = DefaultDeny::default();
    check(EnablePolicy::Default, &[Arc::new(open)], "FE A, X7 A, FE:9/UDP A");
}

#[test]
fn relabelled_peer_loses_its_rows_and_only_those() {
    let mut core = core(EnablePolicy::Default);
    install(&mut core, &ingress(vec![(endpoints("app=frontend,ns=default"), "8080/TCP")]));
    core.handle_local(id("BE"), Some(labels(FIXTURE[5].2)));
    let mut rows = BTreeMap::new();
    apply(&mut rows, core.resolve());
    core.handle_identity(id("FE"), labels("k8s:app=other,k8s:io.kubernetes.pod.namespace=default"));
    assert_eq!(apply(&mut rows, core.resolve()), 1, "one row for one identity");
    assert!(!allowed(&rows, id("BE"), Direction::Ingress, id("FE"), ports("8080/TCP")[0]));
    assert!(allowed(&rows, id("BE"), Direction::Ingress, id("FE2"), ports("8080/TCP")[0]));
}

#[test]
fn rows_of_a_deleted_identity_stay_until_no_address_has_it() {
    let mut core = core(EnablePolicy::Default);
    install(&mut core, &ingress(vec![(endpoints("app=frontend,ns=default"), "8080/TCP")]));
    core.handle_local(id("BE"), Some(labels(FIXTURE[5].2)));
    let mut rows = BTreeMap::new();
    apply(&mut rows, core.resolve());
    core.handle_identity_gone(id("FE"));
    assert_eq!(apply(&mut rows, core.resolve()), 0);
    core.handle_unused(id("FE"));
    assert_eq!(apply(&mut rows, core.resolve()), 1);
    assert!(!allowed(&rows, id("BE"), Direction::Ingress, id("FE"), ports("8080/TCP")[0]));
}

#[test]
fn identity_that_no_selector_selects_costs_no_row() {
    let mut core = core(EnablePolicy::Default);
    install(&mut core, &ingress(vec![(endpoints("app=frontend"), "")]));
    core.handle_local(id("BE"), Some(labels(FIXTURE[5].2)));
    core.resolve();
    core.handle_identity(NumericIdentity::new(70_000), labels("k8s:app=batch"));
    assert!(core.resolve().is_empty());
}

#[test]
fn egress_rule_allows_its_peers_only_and_the_last_endpoint_takes_its_set_along() {
    let mut core = core(EnablePolicy::Default);
    let peers = endpoints("app=backend,ns=prod,cluster=c2");
    install(&mut core, &rule("out", "app=frontend", Direction::Egress, vec![(peers, "")]));
    core.handle_local(id("FE"), Some(labels(FIXTURE[3].2)));
    let mut rows = BTreeMap::new();
    apply(&mut rows, core.resolve());
    let port = ports("8080/TCP")[0];
    assert!(allowed(&rows, id("FE"), Direction::Egress, id("BE2"), port));
    assert!(!allowed(&rows, id("FE"), Direction::Egress, id("BE"), port));
    assert!(allowed(&rows, id("FE"), Direction::Ingress, id("BE"), port), "ingress is not enforced");
    core.handle_local(id("FE"), None);
    apply(&mut rows, core.resolve());
    assert!(rows.is_empty());
    assert_eq!(core.selectors().selectors().count(), 0);
}

/// With a row for each identity, a cluster of more than 16,384 identities locked such pods down.
#[test]
fn a_whole_cluster_takes_one_row() {
    let mut core = core(EnablePolicy::Default);
    install(&mut core, &ingress(vec![(entity(Entity::Cluster), "")]));
    core.handle_local(id("BE"), Some(labels(FIXTURE[5].2)));
    let mut rows = BTreeMap::new();
    apply(&mut rows, core.resolve());
    for number in 70_000..90_000 {
        core.handle_identity(
            NumericIdentity::new(number),
            labels(&format!("k8s:app=a{number},k8s:io.cilium.k8s.policy.cluster=c1")),
        );
    }
    assert_eq!(core.resolve(), []);
    let peers: Vec<u32> =
        rows.keys().filter(|key| key.direction == Direction::Ingress).map(|key| key.remote.get()).collect();
    assert_eq!(peers, [1, 6, 11, 14]);
}

#[test]
fn a_narrow_allow_does_not_hide_a_wide_deny_and_is_back_when_that_goes() {
    let allow = ingress(vec![(endpoints("app=frontend"), "8080/TCP,53/UDP")]);
    let mut deny =
        Rule::clone(&rule("deny", "app=backend", Direction::Ingress, vec![(endpoints("ns=default"), "1/TCP")]));
    deny.ingress[0].action = Action::Deny;
    deny.ingress[0].ports[0].ports = Ports::Range(8000, 8191);
    let deny = Arc::new(deny);
    check(EnablePolicy::Default, &[Arc::clone(&allow), Arc::clone(&deny)], "FE D, FEp A, FE:53/UDP A");
    let (mut core, mut rows) = (core(EnablePolicy::Default), BTreeMap::new());
    [&allow, &deny].into_iter().for_each(|rule| install(&mut core, rule));
    core.handle_local(id("BE"), Some(labels(FIXTURE[5].2)));
    apply(&mut rows, core.resolve());
    core.handle_rule(("default".into(), "deny".into(), deny.resource.kind, 0), None);
    apply(&mut rows, core.resolve());
    assert!(allowed(&rows, id("BE"), Direction::Ingress, id("FE"), ports("8080/TCP")[0]));
}

/// Identities of pods that ran before an upgrade, and those of Cilium 1.19, have no labels for their ports.
#[test]
fn a_named_port_without_a_label_opens_only_if_all_pods_of_the_identity_agree() {
    let mut out =
        Rule::clone(&rule("out", "app=frontend", Direction::Egress, vec![(entity(Entity::Cluster), "1/TCP")]));
    out.egress[0].ports = vec![PortRule { ports: Ports::Named("http".into()), ..out.egress[0].ports[0].clone() }];
    let (mut core, mut rows) = (core(EnablePolicy::Default), BTreeMap::new());
    install(&mut core, &Arc::new(out));
    core.handle_local(id("FE"), Some(labels(FIXTURE[3].2)));
    for (named, open) in [("http:80", [true, false]), ("http:80 http:81", [false, false]), ("http:81", [false, true])] {
        core.handle_named_ports(id("BE"), named.split(' ').map(|port| port.parse().unwrap()).collect());
        apply(&mut rows, core.resolve());
        let is_open = |port| allowed(&rows, id("FE"), Direction::Egress, id("BE"), ports(port)[0]);
        assert_eq!(["80/TCP", "81/TCP"].map(is_open), open, "{named}");
    }
}

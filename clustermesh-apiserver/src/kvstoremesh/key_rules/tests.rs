//! Tests which keys are copied, and which rule refuses the others.

use std::cell::RefCell;
use std::sync::Arc;

use clustermesh::{ClaimRegistry, Trust};
use model::{AddressKind, Node, NodeAddress};
use tables::NodeRow;

use super::*;

/// The rules of east for west. East has one node, with address 192.0.2.1 and pod CIDR 10.1.1.0/24.
fn rules(validate: bool) -> RefCell<Rules> {
    let (nodes, reader) = statedb::table();
    let mut node = Node::new("e1".parse().unwrap(), "east".parse().unwrap(), ClusterId::try_new(1).unwrap());
    node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: "192.0.2.1".parse().unwrap() });
    node.ipv4_alloc_cidr = Some("10.1.1.0/24".parse().unwrap());
    nodes.upsert(NodeRow { node: Arc::new(node) });
    let (west, id, layout) = ("west".parse().unwrap(), ClusterId::try_new(2).unwrap(), ClusterIdLayout::Max255);
    let registry = ClaimRegistry::new("east".parse().unwrap(), reader, None);
    let judge = validate.then(|| KeyJudge::new((&west, id, layout), Trust::Declared, &registry, nodes));
    RefCell::new(Rules::new(west, id, layout, judge))
}

fn check(rules: &RefCell<Rules>, resource: Resource, name: &str, value: &str, expected: &str) {
    let (key, value) = (name.to_owned().into(), value.to_owned().into());
    let kv = KeyValue { key, value, create_revision: 1, mod_revision: 1, version: 1, lease: None };
    let got = rules.borrow_mut().check(resource, name, &kv);
    assert_eq!(got.as_ref().map_or_else(|refused| refused.rule, |()| "ok"), expected, "{name} {kv:?}: {got:?}");
}

#[test]
fn attacks_on_stock_agents_are_not_copied() {
    let rules = rules(true);
    let node = |net: &str| {
        format!(r#"{{"Name":"w1","Cluster":"west","ClusterID":2,"IPv4AllocCIDR":{{"IP":"{net}","Mask":"//8AAA=="}}}}"#)
    };
    check(&rules, Resource::Nodes, "w1", &node("10.1.0.0"), "address");
    check(&rules, Resource::Nodes, "w1", &node("10.2.0.0"), "ok");
    let ip = |name: &str, id: u64, expected: &str| {
        check(&rules, Resource::Ip, name, &format!(r#"{{"IP":"{name}","ID":{id}}}"#), expected);
    };
    ip("10.2.1.7", 131_072, "ok");
    ip("10.2.1.7", 196_607, "ok");
    for other in [196_608, 65_536, 256, 4_294_967_295] {
        ip("10.2.1.7", other, "identity");
    }
    ip("10.2.1.7", 1 << 32, "value");
    for allowed in [1, 4, 6, 8] {
        ip("10.2.1.7", allowed, "ok");
    }
    ip("10.9.1.7", 131_072, "address");
    for reserved in [0, 2, 3, 5, 7, 9, 128] {
        ip("10.2.1.7", reserved, "address");
    }
    for ours in ["10.1.1.9", "192.0.2.1", "169.254.1.1", "127.0.0.1", "224.0.0.1", "0.0.0.0", "::1", "fe80::1"] {
        ip(ours, 131_072, "address");
    }
    let wide = |name: &str, mask: &str, expected: &str| {
        let ip = name.split('/').next().unwrap();
        let value = format!(r#"{{"IP":"{ip}","Mask":"{mask}","ID":131072}}"#);
        check(&rules, Resource::Ip, name, &value, expected);
    };
    wide("0.0.0.0/0", "AAAAAA==", "address");
    wide("10.0.0.0/8", "/wAAAA==", "address");
    wide("10.2.0.0/16", "//8AAA==", "ok");
    check(&rules, Resource::Ip, "10.2.1.7", r#"{"IP":"10.1.1.9","ID":131072}"#, "value");
    check(&rules, Resource::Identities, "131073", "k8s:io.cilium.k8s.policy.cluster=west;", "ok");
    check(&rules, Resource::Identities, "131073", "k8s:io.cilium.k8s.policy.cluster=east;", "labels");
    check(&rules, Resource::Identities, "131073", "k8s:app=a;", "labels");
}

#[test]
fn keys_are_judged_without_their_values() {
    let rules = rules(false);
    check(&rules, Resource::Ip, "10.2.1.7", "anything", "ok");
    check(&rules, Resource::Ip, "ours", "", "key");
    check(&rules, Resource::Ip, "10.2.1.7/99", "", "key");
    check(&rules, Resource::Identities, "131073", "anything", "ok");
    for (name, expected) in [("65537", "identity"), ("1", "identity"), ("x", "key"), ("id/131073", "key")] {
        check(&rules, Resource::Identities, name, "", expected);
    }
    for (resource, name, expected) in [
        (Resource::Nodes, "n1", "ok"),
        (Resource::Nodes, "n1/x", "key"),
        (Resource::Nodes, "", "key"),
        (Resource::Services, "ns/s", "ok"),
        (Resource::Services, "s", "key"),
        (Resource::ServiceExports, "ns/", "key"),
        (Resource::EndpointSlices, "ns/s/x", "key"),
    ] {
        check(&rules, resource, name, "", expected);
    }
    check(&rules, Resource::Nodes, "n1", &"x".repeat(70_000), "size");
    check(&rules, Resource::Services, "ns/s", &"x".repeat(70_000), "ok");
    check(&rules, Resource::Services, "ns/s", &"x".repeat(1_100_000), "size");
}

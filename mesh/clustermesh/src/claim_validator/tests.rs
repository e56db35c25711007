//! Who may claim what.

use model::{AddressKind, ClusterId, NodeAddress, NumericIdentity, Source};
use tables::NodeRow;

use super::*;

fn node(cluster: &str, name: &str, ip: &str, cidr: &str) -> NodeRow {
    let id = ClusterId::try_new(1).unwrap();
    let mut node = Node::new(name.parse().unwrap(), cluster.parse().unwrap(), id);
    node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: ip.parse().unwrap() });
    node.ipv4_alloc_cidr = (!cidr.is_empty()).then(|| cidr.parse().unwrap());
    node.source = Source::ClusterMesh;
    NodeRow { node: Arc::new(node) }
}

fn bench() -> (statedb::Writer<NodeRow>, Arc<RemoteClaimValidator>) {
    trusting(Trust::Declared)
}

fn trusting(trust: Trust) -> (statedb::Writer<NodeRow>, Arc<RemoteClaimValidator>) {
    let (writer, nodes) = statedb::table();
    for row in [
        node("east", "e1", "192.0.2.1", "10.1.1.0/24"),
        node("west", "w1", "192.0.2.2", "10.2.1.0/24"),
        node("evil", "v1", "192.0.2.3", "10.3.1.0/24"),
    ] {
        writer.upsert(row);
    }
    let registry = ClaimRegistry::new("east".parse().unwrap(), nodes, None);
    (
        writer,
        RemoteClaimValidator::new(
            "evil".parse().unwrap(),
            trust,
            registry,
            Some((statedb::table().1, statedb::table().1)),
        ),
    )
}

fn outcome<E: ToString>(result: Result<(), E>) -> String {
    result.map_or_else(|why| why.to_string(), |()| "ok".to_owned())
}

#[test]
fn addresses_stay_in_their_cluster_and_behind_its_nodes() {
    let (_writer, validator) = bench();
    let check = |ip: &str, id: u32, host: &str, expected: &str| {
        let mut entry = IpEntry::new(ip.parse().unwrap(), NumericIdentity::new(id));
        entry.host_ip = host.parse().ok();
        let got = outcome(validator.ip(&entry));
        assert!(got.contains(expected), "{ip} {id} {host}: {got}");
    };
    check("10.3.1.7", 3 << 16, "192.0.2.3", "ok");
    check("10.3.1.7", 3 << 16, "", "ok");
    check("10.3.1.7", 6, "192.0.2.3", "ok");
    check("192.0.2.3", 6, "", "ok");
    check("10.3.1.7", 2, "192.0.2.3", "ID: 2 is reserved");
    check("10.3.1.7", 0, "192.0.2.3", "ID: 0 is reserved");
    check("10.1.1.7", 3 << 16, "192.0.2.3", "belongs to 10.1.1.0/24 of east/e1");
    check("192.0.2.1", 6, "", "192.0.2.1 is east/e1");
    check("10.2.1.7", 3 << 16, "192.0.2.3", "belongs to 10.2.1.0/24 of west/w1");
    check("10.9.9.9", 3 << 16, "192.0.2.3", "10.9.9.9 is outside the CIDRs");
    check("10.9.9.9", 6, "192.0.2.3", "ID: 6 is reserved, and 10.9.9.9 is outside");
    check("10.3.1.7", 3 << 16, "192.0.2.2", "HostIP: 192.0.2.2 is no node of evil");
    check("0.0.0.0/0", 3 << 16, "", "wider than /9");
    check("10.0.0.0/8", 3 << 16, "", "wider than /9");
    check("10.0.0.0/9", 3 << 16, "", "overlaps 10.1.1.0/24 of east/e1");
    check("127.0.0.1", 3 << 16, "", "loopback");
    check("169.254.1.1", 3 << 16, "", "link-local");
    check("224.0.0.1", 3 << 16, "", "multicast");
    check("fd00::1", 3 << 16, "", "ok");
}

#[test]
fn nodes_claim_no_range_of_others() {
    let (writer, validator) = bench();
    let check = |row: NodeRow, expected: &str| {
        let got = outcome(validator.node(&row.node));
        assert!(got.contains(expected), "{got}");
    };
    check(node("evil", "v2", "192.0.2.4", "10.3.2.0/24"), "ok");
    check(node("evil", "v2", "192.0.2.4", ""), "ok");
    check(
        node("evil", "v2", "192.0.2.4", "10.1.1.0/24"),
        "AllocCIDR 10.1.1.0/24: 10.1.1.0/24 overlaps 10.1.1.0/24 of east/e1",
    );
    check(node("evil", "v2", "192.0.2.4", "10.1.1.128/25"), "10.1.1.128/25 overlaps 10.1.1.0/24 of east/e1");
    check(node("evil", "v2", "192.0.2.4", "10.2.0.0/16"), "10.2.0.0/16 overlaps 10.2.1.0/24 of west/w1");
    check(node("evil", "v2", "192.0.2.1", "10.3.2.0/24"), "192.0.2.1 is east/e1");
    check(node("evil", "v2", "10.1.1.9", "10.3.2.0/24"), "belongs to 10.1.1.0/24 of east/e1");
    check(node("evil", "v2", "127.0.0.1", "10.3.2.0/24"), "loopback");
    // What becomes ours later was never theirs.
    writer.upsert(node("east", "e2", "192.0.2.4", "10.1.2.0/24"));
    check(node("evil", "v2", "192.0.2.4", "10.3.2.0/24"), "192.0.2.4 is east/e2");
}

#[test]
fn a_node_loses_the_floating_addresses_of_others() {
    let (_writer, validator) = bench();
    let floating = ["10.1.1.9", "192.0.2.100", "198.51.100.1"]
        .map(|ip| model::FloatingAddress { ip: ip.parse().unwrap(), since: 1 });
    let mut node = node("evil", "v2", "192.0.2.4", "10.3.2.0/24").node;
    Arc::make_mut(&mut node).set_floating_addresses(&floating);
    assert!(validator.floating(&mut node).unwrap().to_string().contains("belongs to 10.1.1.0/24 of east/e1"));
    assert!(node.floating_addresses().eq([floating[1]]));
}

#[test]
fn a_slice_loses_what_is_not_its_clusters() {
    let (_writer, validator) = bench();
    let addresses = ["10.3.1.7", "10.1.1.7"].map(|ip| ip.parse().unwrap()).into();
    let slice = EndpointSlice {
        cluster: "evil".parse().unwrap(),
        cluster_id: ClusterId::try_new(3).unwrap(),
        name: "a/mixed".parse().unwrap(),
        labels: [].into(),
        annotations: [].into(),
        family: model::IpFamily::Ipv4,
        endpoints: vec![model::SliceEndpoint { addresses, ..Default::default() }],
        ports: Vec::new(),
    };
    let (kept, left_out) = validator.slice(slice).unwrap();
    assert_eq!(kept.endpoints[0].addresses, ["10.3.1.7".parse::<IpAddr>().unwrap()]);
    assert!(left_out.unwrap().to_string().starts_with("backends: 1 left out: 10.1.1.7 belongs to"));
    assert_eq!(validator.backends.lock().total(), 1);
}

#[test]
fn backends_are_the_clusters_own_and_bounded() {
    let (_writer, validator) = bench();
    let service = |name: &str, ips: Vec<String>| {
        let id = ClusterId::try_new(3).unwrap();
        let mut service = GlobalService::new("evil".parse().unwrap(), id, name.parse().unwrap());
        service.backends = ips.iter().map(|ip| (ip.parse().unwrap(), model::PortMap::new())).collect();
        service
    };
    let many = |count: u32| (0..count).map(|at| format!("fd00::{:x}:{:x}", at >> 16, at & 0xffff)).collect();
    let (kept, left_out) =
        validator.service(service("a/mixed", ["10.3.1.7", "10.1.1.7", "10.9.9.9"].map(str::to_owned).into())).unwrap();
    assert_eq!(kept.backends.len(), 1);
    let left_out = left_out.unwrap().to_string();
    assert!(left_out.starts_with("backends: 2 left out: 10.1.1.7 belongs to 10.1.1.0/24 of east/e1"), "{left_out}");
    assert!(validator.service(service("a/huge", many(5000))).unwrap_err().to_string().contains("more than 4096"));
    for number in 0..4 {
        validator.service(service(&format!("a/s{number}"), many(4096))).unwrap();
    }
    // Those are 16,384 and one; the table has none of them, so that they count no longer.
    validator.service(service("a/last", many(4096))).unwrap();
    assert_eq!(validator.backends.lock().total(), 4096);
}

#[test]
fn trust_says_how_much_of_a_claim_is_looked_at() {
    let check = |trust: Trust, pins: &[&str], ip: &str, host: &str, expected: &str| {
        let (_writer, validator) = trusting(trust);
        let pins: Vec<Prefix> = pins.iter().map(|pin| pin.parse().unwrap()).collect();
        validator.registry.pin(&validator.cluster, &pins);
        validator.registry.pin(&"north".parse().unwrap(), &["10.4.0.0/16".parse().unwrap()]);
        let mut entry = IpEntry::new(ip.parse().unwrap(), NumericIdentity::new(3 << 16));
        entry.host_ip = host.parse().ok();
        let got = outcome(validator.ip(&entry));
        assert!(got.contains(expected), "{trust:?} {pins:?} {ip}: {got}");
    };
    let node = "192.0.2.3";
    check(Trust::Declared, &[], "10.3.1.7", node, "ok");
    check(Trust::Declared, &[], "10.4.0.7", node, "belongs to 10.4.0.0/16 of north's file");
    check(Trust::Declared, &["10.3.0.0/25"], "10.3.1.7", node, "outside the ranges that are pinned to evil");
    check(Trust::Pinned, &[], "10.3.1.7", node, "no ranges are pinned to evil");
    check(Trust::Pinned, &["10.3.0.0/16"], "10.3.1.7", node, "ok");
    check(Trust::Pinned, &["10.3.0.0/16"], "10.3.9.7", node, "outside the CIDRs of evil's nodes");
    // As Cilium, but for what is ours.
    check(Trust::Compatible, &[], "10.2.1.7", "198.51.100.1", "ok");
    check(Trust::Compatible, &[], "10.9.9.9", "", "ok");
    check(Trust::Compatible, &[], "10.1.1.7", "", "belongs to 10.1.1.0/24 of east/e1");
}

#[test]
fn claims_follow_their_nodes() {
    let (writer, validator) = bench();
    let registry = Arc::clone(&validator.registry);
    let claims = |ip: &str| outcome(validator.may_have(&registry.claims(), ip.parse().unwrap()));
    let before = registry.claims().version();
    assert!(claims("10.2.1.7").contains("west/w1"));
    // The same said again is no news, and neither are labels.
    let mut again = (*node("west", "w1", "192.0.2.2", "10.2.1.0/24").node).clone();
    again.labels.insert("zone".into(), "a".into());
    writer.upsert(NodeRow { node: Arc::new(again) });
    assert_eq!(registry.claims().version(), before);
    writer.upsert(node("west", "w1", "192.0.2.2", "10.2.2.0/23"));
    assert_eq!(claims("10.2.1.7"), "ok");
    assert!(claims("10.2.3.7").contains("10.2.2.0/23 of west/w1"));
    writer.delete(&("west".parse().unwrap(), "w1".parse().unwrap()));
    assert_eq!((claims("10.2.3.7"), claims("192.0.2.2")), ("ok".to_owned(), "ok".to_owned()));
    let after = registry.claims().version();
    assert_eq!((after.any, after.own), (before.any + 2, before.own), "nothing of ours has changed");
    writer.delete(&("east".parse().unwrap(), "e1".parse().unwrap()));
    assert_eq!(registry.claims().version().own, before.own + 1);
}

/// Only so many claims in a wide range were looked at, the cluster's own among them: whoever had enough nodes at its beginning
/// could claim what is ours behind them.
#[test]
fn many_nodes_of_its_own_hide_nobody_elses() {
    let (writer, validator) = bench();
    for at in 0..200 {
        writer.upsert(node("evil", &format!("n{at}"), &format!("10.0.0.{at}"), &format!("10.0.{at}.0/24")));
    }
    let mut wide = IpEntry::new("10.0.0.0/14".parse().unwrap(), NumericIdentity::new(3 << 16));
    wide.host_ip = "192.0.2.3".parse().ok();
    // A node's range is judged by nothing else.
    let range = outcome(validator.node(&node("evil", "v2", "192.0.2.4", "10.0.0.0/14").node));
    assert!(range.contains("overlaps 10.1.1.0/24 of east/e1"), "{range}");
    assert!(
        outcome(validator.ip(&wide)).contains("overlaps 10.1.1.0/24 of east/e1"),
        "{}",
        outcome(validator.ip(&wide))
    );
}

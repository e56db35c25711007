use super::*;

pub(crate) fn facts(name: &str, id: u8) -> Facts {
    Facts {
        own: Own { name: name.parse().unwrap(), id: id.to_string().parse().unwrap(), layout: Default::default() },
        pods: vec![format!("10.{id}.0.0/16").parse().unwrap()],
        nodes: vec![format!("192.0.2.{id}").parse().unwrap()],
        services: vec!["172.30.0.0/16".parse().unwrap()],
        options: Some(ClusterOptions::default()),
    }
}

#[test]
fn each_reason_against_a_mesh_is_named_with_its_fix() {
    let check = |change: &dyn Fn(&mut Facts), expected: &[&str]| {
        let mut west = facts("west", 2);
        change(&mut west);
        let refusals = facts("east", 1).refusals(&west, &[facts("north", 3)], Platform::Kubernetes).join("\n");
        assert!(expected.iter().all(|part| refusals.contains(part)), "{expected:?}: {refusals}");
        assert_eq!(refusals.is_empty(), expected.is_empty(), "{refusals}");
    };
    let range = |text: &str| text.parse::<Prefix>().unwrap();
    check(&|_| {}, &[]);
    check(&|west| *west = facts("north", 3), &[]);
    check(&|west| west.own.name = "east".parse().unwrap(), &["both clusters are named east", "cluster.name"]);
    check(&|west| west.own.name = "default".parse().unwrap(), &["cluster default cannot be in a mesh"]);
    check(&|west| west.own.name = "north".parse().unwrap(), &["a cluster north with id 3 already"]);
    check(&|west| west.own.id = ClusterId::NONE, &["cluster west cannot be in a mesh"]);
    check(&|west| west.own.id = "1".parse().unwrap(), &["east and west both have cluster id 1", "cluster.id"]);
    check(&|west| west.own.id = "3".parse().unwrap(), &["north and west both have cluster id 3"]);
    check(&|west| west.own.layout = "511".parse().unwrap(), &["511", "clustermesh.maxConnectedClusters"]);
    check(&|west| west.options = None, &[]);
    check(&|west| west.options = Some(ClusterOptions::wireguard()), &["no encryption, but west uses WireGuard"]);
    check(&|west| west.options = "tunnel-protocol=geneve".parse().ok(), &["west uses geneve at UDP 6081"]);
    check(&|west| west.pods = vec![range("10.0.0.0/8")], &["10.1.0.0/16 of east overlaps the pod range 10.0.0.0/8"]);
    check(&|west| west.pods.push(range("10.3.7.0/24")), &["10.3.0.0/16 of north overlaps", "PodCIDRList"]);
    check(&|west| west.pods.push(range("192.0.2.0/31")), &["the node address 192.0.2.1 of east"]);
    check(&|west| west.nodes.push("192.0.2.1".parse().unwrap()), &["give one of the nodes another address"]);
    check(&|west| west.services = vec![range("10.1.128.0/20")], &["the Service range 10.1.128.0/20 of west"]);
    check(&|west| west.nodes.push("172.30.0.9".parse().unwrap()), &["give the Services a range"]);
}

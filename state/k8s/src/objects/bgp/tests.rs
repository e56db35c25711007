use model::bgp::{NODE_OVERRIDE, PeerAddress};
use proptest::prelude::*;
use serde_json::json;

use super::*;

fn examples() -> [(&'static str, Value); 4] {
    let peers = json!([
        {"name": "a", "peerASN": 4_200_000_000u32, "peerAddress": "fe80::1%eth0", "peerConfigRef": {"name": "tor"}},
        {"name": "b", "autoDiscovery": {"mode": "DefaultGateway", "defaultGateway": {"addressFamily": "ipv6"}}},
        {"name": "c", "interface": "eth1"},
    ]);
    let family = json!({"afi": "ipv4", "safi": "unicast", "maxPrefixes": 9, "import": [{"cidr": "10.0.0.0/8", "minLength": 16}]});
    let communities = json!({"standard": ["65000:1", "7"], "wellKnown": ["no-export"], "large": ["1:2:3"]});
    let service = json!({
        "advertisementType": "Service", "selector": {}, "attributes": {"communities": communities, "localPreference": 5},
        "service": {"addresses": ["ClusterIP"], "aggregationLengthIPv4": 24},
    });
    [
        (
            CLUSTER_CONFIG,
            json!({"bgpInstances": [{"name": "one", "localASN": 65000, "localPort": 179, "peers": peers}]}),
        ),
        (PEER_CONFIG, json!({"timers": {"holdTimeSeconds": 9}, "bfd": {"enabled": true}, "families": [family]})),
        (ADVERTISEMENT, json!({"advertisements": [service, {"advertisementType": "CiliumPodIPPool"}]})),
        (
            NODE_OVERRIDE,
            json!({"bgpInstances": [{"name": "one", "routerID": "1.1.1.1", "peers": [{"name": "a", "localPort": 9}]}]}),
        ),
    ]
}

fn parsed(index: usize) -> (Spec, Vec<Remark>) {
    let (kind, spec) = &examples()[index];
    parse(kind, &json!({"spec": spec})).unwrap()
}

#[test]
fn every_kind_is_read_with_ciliums_defaults() {
    let (Spec::Cluster(cluster), Spec::Override(overrides)) = (parsed(0).0, parsed(3).0) else { panic!("other kinds") };
    let instance = cluster.instances[0].with_overrides(&overrides);
    assert_eq!((instance.router_id, instance.peers[0].local_port), (Some([1, 1, 1, 1].into()), Some(9)));
    assert_eq!(instance.peers[2].address, PeerAddress::Interface("eth1".to_owned()));
    let written = json!({"spec": crate::write::bgp::node_spec(std::slice::from_ref(&instance))});
    assert_eq!(
        parse(NODE_CONFIG, &written).unwrap().0,
        Spec::Node(vec![instance]),
        "agents read what the operator writes"
    );

    let Spec::Peer(peer) = parsed(1).0 else { panic!("another kind") };
    assert_eq!((peer.port, peer.hold_secs, peer.keepalive_secs, peer.restart_secs), (179, 9, 3, None));
    let admits = |prefix: &str| peer.families[0].import[0].admits(prefix.parse().unwrap());
    assert_eq!(["10.0.0.0/8", "10.1.0.0/16", "10.1.1.1/32", "11.0.0.0/16"].map(admits), [false, true, true, false]);

    let (Spec::Advertisements(_, entries), remarks) = parsed(2) else { panic!("another kind") };
    assert_eq!(entries[0].attributes.communities, [7, 65000 << 16 | 1, 0xffff_ff01].into());
    assert_eq!((entries.len(), remarks[0].path.as_str()), (1, "spec.advertisements[1]"));
}

#[test]
fn a_mistake_is_named_with_its_place_and_rule() {
    for (index, place, value, said) in [
        (
            0,
            "/bgpInstances/0/localASN",
            json!("65000"),
            "localASN: expected a number from 1 to 4294967295, without quotes",
        ),
        (0, "/bgpInstances/0/peers/0/peerAddress", json!("10.0.0.1/32"), "without a length"),
        (0, "/bgpInstances/0/peers/0/peerAddress", json!("fe80::1"), "names its device"),
        (0, "/bgpInstances/0/peers/1/name", json!("a"), "peers[1].name: an earlier entry"),
        (0, "/bgpInstances/0/peers/2/interface", Value::Null, "one of peerAddress"),
        (0, "/bgpInstances/0", json!({"Name": "x"}), "is it meant by Name?"),
        (1, "/timers", json!({"holdTimeSeconds": 9, "keepAliveTimeSeconds": 10}), "must not be larger"),
        (1, "/families/0/safi", json!("evpn"), "only unicast"),
        (1, "/families/0/import/0/cidr", json!("fd00::/8"), "not a range of IPv4"),
        (2, "/advertisements/0/advertisementType", json!("PodCIDR"), "not supported"),
        (2, "/advertisements/0/attributes/communities/standard/0", json!("65536:1"), "at most 65535"),
        (2, "/advertisements/0/attributes/communities/large", json!(vec!["1:2:3"; 129]), "more than 128"),
    ] {
        let (kind, mut spec) = examples()[index].clone();
        *spec.pointer_mut(place).unwrap() = value;
        let error = parse(kind, &json!({"spec": spec})).unwrap_err().to_string();
        assert!(error.contains(said), "{place}: {error}");
    }
}

/// The places of all values below this one.
fn places(value: &Value, at: &str) -> Vec<String> {
    let keys = value.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), value));
    let items = value.as_array().into_iter().flatten().enumerate().map(|(index, value)| (index.to_string(), value));
    keys.chain(items).flat_map(|(key, value)| places(value, &format!("{at}/{key}"))).chain([at.to_owned()]).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(41), ..ProptestConfig::default() })]

    #[test]
    fn any_value_anywhere_is_read_or_refused_with_a_path(
        index in 0..4usize,
        place in any::<prop::sample::Index>(),
        value in prop_oneof![any::<i64>().prop_map(Value::from), "[0-9a-f:%./é]{0,12}".prop_map(Value::from), Just(json!([{}]))],
    ) {
        let (kind, mut spec) = examples()[index].clone();
        let place = place.get(&places(&spec, "")).clone();
        *spec.pointer_mut(&place).unwrap() = value;
        if let Err(refused) = parse(kind, &json!({"spec": spec})) {
            prop_assert!(refused.path.starts_with("spec"), "{refused}");
        }
    }
}

use cli_support::kubernetes::helm::merge;

use super::*;

fn found(facts: &Facts, given: Value) -> Value {
    let mut all = json!({});
    values(facts, &given).into_iter().for_each(|(values, _)| merge(&mut all, values));
    all
}

fn with_node(node: Value) -> Facts {
    Facts { nodes: vec![node, json!({})], ..Facts::default() }
}

#[test]
fn kube_proxy_is_found_in_each_of_its_forms() {
    let named = |name: &str| json!({"metadata": {"name": name}});
    let k3s = |args: &str| with_node(json!({"metadata": {"annotations": {"k3s.io/node-args": args}}}));
    let mut disabled = named("kube-proxy");
    disabled["spec"]["template"]["spec"]["nodeSelector"] = json!({"non-existing": "true"});
    let (stays, replaced) =
        (json!({"kubeProxyReplacement": false}), json!({"kubeProxyReplacement": true, "k8sServiceHost": "auto"}));
    for (facts, expected) in [
        (Facts { daemon_sets: vec![named("kube-proxy")], ..with_node(json!({})) }, &stays),
        (Facts { pods: vec![named("kube-proxy-node1")], ..with_node(json!({})) }, &stays),
        (k3s(r#"["server"]"#), &stays),
        (k3s(r#"["server","--disable-kube-proxy"]"#), &replaced),
        (Facts { daemon_sets: vec![disabled], ..with_node(json!({})) }, &replaced),
    ] {
        assert_eq!(found(&facts, json!({})), *expected, "{:?}", (&facts.nodes, &facts.daemon_sets, &facts.pods));
    }
}

#[test]
fn what_the_user_has_given_is_not_looked_for() {
    let facts = Facts { name: "kind".to_owned(), ..with_node(json!({"spec": {"podCIDRs": ["10.244.0.0/24"]}})) };
    let given = json!({
        "cluster": {"name": "a"}, "kubeProxyReplacement": false, "k8sServiceHost": "h", "ipam": {"mode": "multi-pool"},
    });
    assert_eq!(found(&facts, given), json!({}));
}

#[test]
fn the_name_in_a_kubeconfig_file_becomes_a_valid_one() {
    for (name, expected) in [
        ("arn:aws:eks:eu-west-1:123456789012:cluster/Shop_1", "shop-1"),
        ("gke_project_europe-west1-b_shop", "shop"),
        ("a-very-long-name-of-one-cluster.eu-west-1.eksctl.io", "a-very-long-name-of-one-cluster"),
    ] {
        assert_eq!(cluster_name(name).unwrap().as_str(), expected);
    }
    assert_eq!(cluster_name("é"), None);
}

#[test]
fn pods_get_the_ranges_of_the_nodes_or_a_free_one() {
    let dual = found(&with_node(json!({"spec": {"podCIDRs": ["10.244.0.0/24", "fd00::/64"]}})), json!({}));
    assert_eq!((&dual["ipam"], &dual["ipv6"]), (&json!({"mode": "kubernetes"}), &json!({"enabled": true})));
    let mut facts = with_node(json!({"status": {"addresses": [{"address": "10.0.3.7"}, {"address": "node-1"}]}}));
    assert!(found(&facts, json!({"cluster": {"id": 1}}))["ipam"].is_null());
    facts.service_ranges.push("10.255.0.0/24".parse().unwrap());
    assert_eq!(found(&facts, json!({}))["ipam"]["operator"]["clusterPoolIPv4PodCIDRList"], json!(["10.254.0.0/16"]));
}

#[test]
fn a_distribution_gets_its_cni_paths() {
    let gke = with_node(json!({"metadata": {"labels": {"cloud.google.com/gke-nodepool": "a"}}}));
    assert_eq!(found(&gke, json!({}))["cni"]["binPath"], "/home/kubernetes/bin");
}

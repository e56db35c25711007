use hubble_flows::json::{self as flow_json, Unknown};
use hubble_flows::pb::Flow;
use proptest::prelude::*;

use super::*;
use crate::{File, Settings, run_tests, simulate};

/// A pod is `CLUSTER/NAMESPACE/APP`; others are a reserved name or an address.
fn end(text: &str) -> Value {
    match text.split('/').collect::<Vec<_>>()[..] {
        [cluster, namespace, app] => {
            let labels =
                [("app", app), (keys::POD_NAMESPACE, namespace), (keys::POLICY_CLUSTER, cluster), ("version", "1")];
            json!({"namespace": namespace, "pod_name": app, "labels": labels.map(|(key, value)| format!("k8s:{key}={value}"))})
        }
        _ if text.contains('.') => json!({"labels": ["reserved:world-ipv4"]}),
        _ => json!({"labels": [format!("reserved:{text}")]}),
    }
}

/// Port 8 stands for a ping.
fn flow(from: &str, to: &str, port: u16, more: &Value) -> Flow {
    let l4 = if port == 8 { json!({"ICMPv4": {"type": 8}}) } else { json!({"UDP": {"destination_port": port}}) };
    let mut flow = json!({"source": end(from), "destination": end(to), "IP": {"source": from, "destination": to}, "l4": l4,
        "verdict": "FORWARDED", "is_reply": false, "traffic_direction": "EGRESS", "node_name": "east/one"});
    more.as_object().into_iter().flatten().for_each(|(name, value)| flow[name] = value.clone());
    flow_json::read(flow, Unknown::Skip).unwrap()
}

fn recording(flows: &[Flow]) -> Recording {
    let mut recording = Recording::default();
    flows.iter().for_each(|flow| recording.add(flow).unwrap());
    recording
}

fn suggestion(recording: &Recording) -> Suggestion {
    suggest(recording, &Scope { cluster: "east".parse().unwrap(), namespaces: Vec::new(), includes_denied: false })
}

fn files(documents: &[Value]) -> Vec<File> {
    let text = documents.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n---\n");
    vec![("file".into(), Ok(k8s::read(&"file".into(), &k8s::Text { text, is_whole: true })))]
}

fn changes(policies: &[Value], recording: &Recording) -> Vec<String> {
    let simulation =
        simulate(&files(policies), recording, Settings { cluster: "east".parse().unwrap(), ..Settings::default() });
    assert_eq!(simulation.errors, [""; 0]);
    simulation.changes.iter().map(|change| format!("{} {}", change.verdict, change.connection)).collect()
}

#[test]
fn names_become_rules_for_the_proxy_and_for_their_addresses() {
    let query = |name: &str| flow("east/a/web", "east/system/dns", 53, &json!({"l7": {"dns": {"query": name}}}));
    let resolved = flow("east/a/web", "192.0.2.1", 443, &json!({"destination_names": ["api.example.com"]}));
    let recording = recording(&[query("API.example.com."), query("*.com."), resolved.clone()]);
    let Suggestion { policies, left_out, .. } = suggestion(&recording);
    let server = json!({"app": "dns", keys::POD_NAMESPACE: "system"});
    let names = json!([{"matchName": "api.example.com"}]);
    let egress = json!([
        {"toEndpoints": [{"matchLabels": server}], "toPorts": [{"ports": [{"port": "53", "protocol": "UDP"}], "rules": {"dns": names}}]},
        {"toFQDNs": names, "toPorts": [{"ports": [{"port": "443", "protocol": "UDP"}]}]},
    ]);
    assert_eq!(policies[0]["spec"], json!({"endpointSelector": {"matchLabels": {"app": "web"}}, "egress": egress}));
    assert_eq!((left_out.len(), changes(&policies, &recording).len()), (1, 1));
    // Without the queries, nothing would lead the pod to the proxy.
    assert_eq!(
        suggestion(&self::recording(&[resolved])).policies[0]["spec"]["egress"][0]["toCIDR"],
        json!(["192.0.2.1/32"])
    );
}

#[test]
fn a_denial_counts_only_where_the_files_decide() {
    let denied = json!({"verdict": "DROPPED", "drop_reason_desc": "POLICY_DENIED", "traffic_direction": "INGRESS"});
    let flows = ["east/a/db", "west/a/db"]
        .map(|to| [flow("east/a/web", to, 80, &json!({})), flow("east/a/web", to, 80, &denied)]);
    let recording = recording(flows.as_flattened());
    assert_eq!(changes(&[], &recording), ["allowed east/a/web -> east/a/db 80/UDP"]);
    assert_eq!(changes(&suggestion(&recording).policies, &recording), [""; 0]);
}

#[test]
fn a_port_with_many_clients_is_public() {
    let client =
        |number| flow(&format!("192.0.2.{number}"), "east/a/web", if number == 0 { 22 } else { 80 }, &json!({}));
    let ingress = &suggestion(&recording(&Vec::from_iter((0..10).map(client)))).policies[0]["spec"]["ingress"];
    assert_eq!((&ingress[0]["fromCIDR"], &ingress[1]["fromEntities"]), (&json!(["192.0.2.0/32"]), &json!(["world"])));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: proptest::test_runner::RngSeed::Fixed(37), ..ProptestConfig::default() })]

    /// Of all connections between these ends, exactly the recorded ones pass where a policy closes the direction.
    #[test]
    fn suggestions_pass_their_test_and_allow_nothing_else(chosen in prop::collection::btree_set((0..7_usize, 0..7_usize, 0..3_usize), 1..25)) {
        let ends = ["east/a/web", "east/a/db", "east/b/web", "west/a/web", "remote-node", "kube-apiserver", "192.0.2.1"];
        let of = |(from, to, port): (usize, usize, usize)| flow(ends[from], ends[to], [8, 80, 443][port], &json!({}));
        let mut chosen = chosen;
        chosen.insert((0, 1, 1));
        let recorded = recording(&Vec::from_iter(chosen.iter().copied().map(of)));
        let Suggestion { policies, test, .. } = suggestion(&recorded);
        let report = run_tests(&files(&[policies.clone(), test].concat()));
        prop_assert!(report.has_passed(), "{report:?}");
        prop_assert_eq!(changes(&policies, &recorded), [""; 0]);
        let all = (0..7).flat_map(|from| (0..7).flat_map(move |to| (0..3).map(move |port| (from, to, port))));
        let is_closed = |(from, to, _): &(usize, usize, usize)| chosen.iter().any(|it| (*from < 3 && it.0 == *from) || (*to < 3 && it.1 == *to));
        // The API server may be on a node.
        let others = Vec::from_iter(all.filter(|it| is_closed(it) && !chosen.contains(it) && it.0 != 5 && it.1 != 5).map(of));
        prop_assert_eq!(changes(&policies, &recording(&others)).len(), others.len());
    }
}

/// Regression: each of these made a suggestion or a simulation wrong, without a word.
#[test]
fn what_cannot_be_judged_is_named() {
    let labelled = |labels: &[&str]| {
        let place = [format!("k8s:{}=shop", keys::POD_NAMESPACE), format!("k8s:{}=east", keys::POLICY_CLUSTER)];
        let labels: Vec<String> = labels.iter().map(|label| format!("k8s:{label}")).chain(place).collect();
        json!({"source": {"namespace": "shop", "labels": labels}})
    };
    let limits = |from: &str, more: &[Value]| {
        let flows: Vec<Flow> = more.iter().map(|more| flow(from, "east/shop/db", 53, more)).collect();
        suggestion(&recording(&flows)).limits.join("\n")
    };
    assert_eq!(limits("east/shop/web", &[json!({})]), "");
    let at = |time: &str| json!({"time": format!("2027-01-01T12:00:{time}Z")});
    for (from, flows, part) in [
        ("east/shop/web", vec![at("00"), at("16")], "east/one cover only the last 16 s"),
        (
            "east/shop/web",
            vec![json!({}), json!({"l7": {"http": {"method": "GET"}}})],
            "1 HTTP requests are NOT judged",
        ),
        ("203.0.113.9", vec![json!({})], "a node port of another node"),
        (
            "east/shop/web",
            vec![labelled(&["app=a", "tier=front"]), labelled(&["app=a", "tier=api"])],
            "selects 2 kinds",
        ),
        ("east/shop/web", vec![labelled(&["job-name=backup-29000001"])], "one run of a Job"),
    ] {
        assert!(limits(from, &flows).contains(part), "{part}: {}", limits(from, &flows));
    }
}

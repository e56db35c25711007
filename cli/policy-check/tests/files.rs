//! What users get for their files, right and wrong.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use policy_check::{File, Report, State, run_tests, validate};

const SHOP: &str = include_str!("shop.yaml");

fn files(text: &str) -> [File; 1] {
    let name = "shop.yaml".into();
    let reading = k8s::read(&name, &k8s::Text { text: text.to_owned(), is_whole: true });
    [(name, Ok(reading))]
}

fn changed(from: &str, to: &str) -> Report {
    assert!(SHOP.contains(from), "{from}");
    run_tests(&files(&SHOP.replacen(from, to, 1)))
}

fn line_of(text: &str) -> usize {
    SHOP.lines().position(|line| line.contains(text)).unwrap() + 1
}

#[test]
fn each_flow_gets_its_verdict_and_the_rule_that_decides() {
    let report = run_tests(&files(SHOP));
    let failed: Vec<_> = report.flows.iter().filter(|flow| flow.verdict != flow.expected).collect();
    assert!(report.has_passed() && report.flows.len() == 32, "{failed:#?} {:?}", report.errors);
    let policy = format!("shop/web (shop.yaml:{})", line_of("kind: CiliumNetworkPolicy") - 1);
    assert_eq!(report.flows[0].reason, format!("egress: no policy; ingress: allowed by {policy}"));
    assert_eq!(report.flows[1].reason, format!("ingress: default deny of {policy}"));
    assert!(report.notes.is_empty(), "{:?}", report.notes);
    let report = changed(r#"headers: ["X-A: 1"]"#, "headerMatches: [{name: a, secret: {namespace: other, name: a}}]");
    assert!(report.notes.len() == 1 && report.notes[0].contains("in agents, spec.ingress[0].toPorts[1].rules.http"));
}

#[test]
fn a_flow_with_another_verdict_fails_with_its_line() {
    let report = changed("protocol: UDP, verdict: denied", "protocol: UDP, verdict: allowed");
    assert!(!report.has_passed() && report.errors.is_empty());
    assert_eq!(report.flows[1].place, format!("shop.yaml:{}", line_of("protocol: UDP, verdict: denied")));
    assert!(report.flows[1].near[0].contains("allows this peer on 8080/TCP"), "{:?}", report.flows[1]);
}

#[test]
fn a_mistake_in_the_files_never_passes() {
    for (from, to, error) in [
        (", annotations: {causeway.io/expect: refused}", "", "belongs into matchPattern"),
        ("matchName: \"*\"", "matchName: a.b", "shop/broken must be refused, but is not"),
        ("expect: refused", "expect: denied", "can only be \"refused\""),
        ("from: shop/probe", "from: shop/prbe", "spec.flows[15]: the files have no Pod or workload shop/prbe"),
        ("from: host", "from: hots", "spec.flows[11].from: \"hots\" is none of"),
        ("verdict: allowed", "verdikt: allowed", "is verdict meant?"),
        ("port: 9000,", "port: 90000,", "is not a number from 1 to 65535"),
        ("to: shop/web, icmp: 8", "to: '2001:db8::1', icmp: 8", "mixes IPv4 and IPv6"),
        ("kind: PolicyTest", "kind: PolicyTests", "there is no such kind"),
        ("cluster: west", "cluster: West!", "causeway.io/cluster"),
        ("  flows:", "  flows", "a colon is missing"),
    ] {
        let report = changed(from, to);
        assert!(!report.has_passed() && report.errors[0].contains(error), "{to}: {:?}", report.errors);
    }
    assert!(run_tests(&files("")).errors[0].contains("nothing was tested"));
}

#[test]
fn an_object_that_replaces_another_is_named() {
    let report = changed("name: probe", "name: client");
    assert!(
        report.notes.iter().any(|note| note == "shop.yaml:11: Pod client replaces that of shop.yaml:9"),
        "{:?}",
        report.notes
    );
}

#[test]
fn each_object_has_a_state() {
    let states = |options| {
        let objects = validate(&files(SHOP), &options).into_iter().skip(10);
        objects.map(|object| (object.name, object.state, object.missing.len())).collect::<Vec<_>>()
    };
    let mut options = k8s::ParseOptions::new("east");
    assert_eq!(states(options.clone())[1].1, State::InForce);
    options.policy.enable_l7_proxy = false;
    let expected = [
        ("web", State::Ignored, 0),
        ("web", State::Partial, 1),
        ("nodes", State::InForce, 0),
        ("broken", State::Refused, 1),
        ("defaults", State::Ignored, 0),
        ("options", State::Ignored, 0),
    ];
    assert_eq!(states(options.clone()), expected.map(|(name, state, missing)| (name.to_owned(), state, missing)));
    options.policy.policy_on_unsupported = k8s::OnUnsupported::Open;
    assert_eq!(states(options)[1].1, State::Refused);
}

/// A deny rule with a misspelt group was "in force", and denied nothing.
#[test]
fn a_reference_to_nothing_gets_a_note() {
    let text =
        "apiVersion: cilium.io/v2\nkind: CiliumCIDRGroup\nmetadata: {name: blocked}\nspec: {externalCIDRs: []}\n---
apiVersion: cilium.io/v2\nkind: CiliumClusterwideNetworkPolicy\nmetadata: {name: block}\nspec:
  endpointSelector: {}
  egressDeny:
  - toCIDRSet: [{cidrGroupRef: blocked}, {cidrGroupRef: bloked}, {cidrGroupSelector: {matchLabels: {a: b}}}]
  - toServices: [{k8sService: {serviceName: db, namespace: shop}}]\n";
    let policy = validate(&files(text), &k8s::ParseOptions::new("east")).remove(1);
    let named: Vec<_> =
        policy.remarks.iter().map(|note| note.split(" is not among these files").next().unwrap()).collect();
    assert_eq!(named, ["Service db in shop", "CIDR group bloked", "CIDR group with any:a=b"]);
    assert_eq!(policy.state, State::InForce);
    assert!(run_tests(&files(text)).notes.iter().any(|note| note.contains("CIDR group bloked is not among")));
}

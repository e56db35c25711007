use std::sync::Arc;

use super::*;

fn parse(spec: &str) -> Result<Vec<Arc<Rule>>, String> {
    with_remarks(spec).map(|(rules, _)| rules)
}

fn with_remarks(spec: &str) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), String> {
    let text = format!(
        "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {{name: p, namespace: shop}}\nspec:\n{spec}"
    );
    let reading = crate::read(&"p.yaml".into(), &crate::Text { text, is_whole: true });
    super::parse(&reading.documents[0], "shop", "p", &ParseOptions::test()).map_err(|refused| refused.to_string())
}

#[track_caller]
fn refused(spec: &str, expected: &str) {
    let error = parse(spec).expect_err("the policy breaks a rule");
    assert!(error.contains(expected), "{error}");
}

const SUBJECT: &str = "  endpointSelector: {matchLabels: {app: cart}}\n";

#[test]
fn peers_are_scoped_to_namespace_and_cluster_unless_they_say_otherwise() {
    let scoped = |peer: &str| {
        let rules = parse(&format!("{SUBJECT}  ingress: [{{fromEndpoints: [{peer}]}}]")).unwrap();
        match &rules[0].ingress[0].peers.as_ref().unwrap()[0] {
            Peer::Endpoints(selector) => selector.to_string(),
            Peer::Entity(entity) => entity.to_string(),
            Peer::Cidr(cidr) => cidr.to_string(),
        }
    };
    let own = scoped("{}");
    assert!(own.contains("io.kubernetes.pod.namespace=shop") && own.contains("policy.cluster=east"), "{own}");
    let other = scoped("{matchLabels: {k8s:io.kubernetes.pod.namespace: prod}}");
    assert!(other.contains("namespace=prod") && !other.contains("shop"), "{other}");
    let far = scoped("{matchLabels: {io.cilium.k8s.policy.cluster: west}}");
    assert!(far.contains("cluster=west") && !far.contains("east"), "{far}");
    assert_eq!(scoped("{matchLabels: {reserved:host: ''}}"), "reserved:host=");
}

#[test]
fn absent_peers_with_ports_mean_any_and_empty_ones_nobody() {
    let peers = |element: &str| parse(&format!("{SUBJECT}  ingress: [{element}]")).unwrap()[0].ingress[0].clone();
    assert_eq!(peers("{toPorts: [{ports: [{port: '80', protocol: TCP}]}]}").peers, None);
    assert_eq!(peers("{}").peers, Some(Vec::new()));
    assert_eq!(peers("{fromEndpoints: [], toPorts: [{ports: [{port: '80'}]}]}").peers, Some(Vec::new()));
    let ports = peers("{toPorts: [{ports: [{port: '80'}, {port: 53, protocol: udp}]}]}").ports;
    assert_eq!(ports, [PortProto::new(80, Protocol::Any), PortProto::new(53, Protocol::Udp)]);
}

#[test]
fn ranges_are_peers_with_what_they_leave_out() {
    let set = "toCIDRSet: [{cidr: 198.51.100.0/24, except: [198.51.100.96/27]}, {cidr: '2001:db8::/32'}]";
    let rules = parse(&format!("{SUBJECT}  egress: [{{toCIDR: [192.0.2.1]}}, {{{set}}}, {{toCIDR: []}}]")).unwrap();
    let peers = |index: usize| {
        let peers = rules[0].egress[index].peers.as_ref().unwrap();
        peers
            .iter()
            .map(|peer| match peer {
                Peer::Cidr(cidr) => cidr.to_string(),
                other => format!("{other:?}"),
            })
            .collect::<Vec<_>>()
    };
    assert_eq!(peers(0), ["cidr:192.0.2.1/32"]);
    assert_eq!(peers(1), ["cidr:198.51.100.0/24-[198.51.100.96/27]", "cidr:2001:db8::/32"]);
    assert_eq!(peers(2), [""; 0], "nobody");
}

#[test]
fn default_deny_follows_the_lists_and_can_be_turned_off() {
    let deny = |rest: &str| parse(&format!("{SUBJECT}{rest}")).unwrap()[0].default_deny;
    assert_eq!(deny("  ingress: [{}]"), DefaultDeny { ingress: true, egress: false });
    assert_eq!(deny("  egress: [{}]\n  enableDefaultDeny: {egress: false}"), DefaultDeny::default());
}

#[test]
fn what_is_not_supported_is_refused_with_its_path() {
    refused("  ingress: []", "spec: endpointSelector is required");
    refused(&format!("{SUBJECT}  ingressDeny: []"), "spec.ingressDeny: not supported");
    refused(&format!("{SUBJECT}  egress: [{{toFQDNs: []}}]"), "spec.egress[0].toFQDNs: not supported");
    refused(
        &format!("{SUBJECT}  ingress: [{{fromCIDR: [10.0.0.0/33]}}]"),
        "spec.ingress[0].fromCIDR[0]: prefix length",
    );
    let group = "  egress: [{toCIDRSet: [{cidrGroupRef: a}]}]";
    refused(&format!("{SUBJECT}{group}"), "spec.egress[0].toCIDRSet[0]: cidr is required");
    let outside = "  egress: [{toCIDRSet: [{cidr: 10.0.0.0/8, except: [11.0.0.0/16]}]}]";
    refused(&format!("{SUBJECT}{outside}"), "toCIDRSet[0].except[0]: 11.0.0.0/16 is not within 10.0.0.0/8");
    let mixed = "  egress: [{toCIDRSet: [{cidr: 10.0.0.0/8}], toCIDR: [10.0.0.0/8]}]";
    refused(&format!("{SUBJECT}{mixed}"), "combining toCIDR and toCIDRSet");
    let http = "  ingress: [{toPorts: [{ports: [{port: '80'}], rules: {http: [{}]}}]}]";
    refused(&format!("{SUBJECT}{http}"), "spec.ingress[0].toPorts[0].rules: not supported");
    let range = "  ingress: [{toPorts: [{ports: [{port: '80', endPort: 90}]}]}]";
    refused(&format!("{SUBJECT}{range}"), "spec.ingress[0].toPorts[0].ports[0].endPort: not supported");
    refused(&format!("{SUBJECT}  ingress: [{{toPorts: [{{ports: [{{port: http}}]}}]}}]"), "names are not supported");
    refused(&format!("{SUBJECT}  ingress: [{{fromEntities: [moon]}}]"), "spec.ingress[0].fromEntities[0]: entity");
    let both = "  ingress: [{fromEntities: [all], fromEndpoints: [{}]}]";
    refused(&format!("{SUBJECT}{both}"), "combining fromEndpoints and fromEntities");
    let bad = "  ingress: [{fromEndpoints: [{matchExpressions: [{key: a, operator: In}]}]}]";
    refused(&format!("{SUBJECT}{bad}"), "matchExpressions[0]: operator In needs values");
}

#[test]
fn a_policy_without_rules_is_refused_for_it_would_close_nothing() {
    for rules in ["", "  ingress: []", "  ingress:", "  egress: []\n  ingress: []"] {
        refused(&format!("{SUBJECT}{rules}"), "at least one rule is required below ingress or egress");
    }
    let (_, remarks) = with_remarks(&format!("{SUBJECT}  ingress:\n  egress: [{{}}]")).unwrap();
    assert!(
        remarks.len() == 1 && remarks[0].to_string().starts_with("spec.ingress: nothing stands below it"),
        "{remarks:?}"
    );
}

#[test]
fn a_policy_for_pods_of_another_namespace_is_remarked() {
    let check = |selector: &str, selects: &str, effect: &str| {
        let (rules, remarks) = with_remarks(&format!("  endpointSelector: {{{selector}}}\n  ingress: [{{}}]")).unwrap();
        assert!(rules[0].subject.to_string().contains(selects), "{}", rules[0].subject);
        match remarks.as_slice() {
            [] => assert_eq!(effect, ""),
            [remark] => assert!(!effect.is_empty() && remark.rule.contains(effect), "{remark}"),
            more => panic!("{more:?}"),
        }
    };
    let key = "io.kubernetes.pod.namespace";
    check(&format!("matchLabels: {{k8s:{key}: warehouse}}"), "namespace=shop", "pods of shop are selected instead");
    check(
        &format!("matchLabels: {{{key}: warehouse}}"),
        "any:io.kubernetes.pod.namespace=warehouse",
        "nobody is selected",
    );
    let list = |values: &str| format!("matchExpressions: [{{key: k8s:{key}, operator: In, values: [{values}]}}]");
    check(&list("warehouse"), "warehouse", "nobody is selected");
    check(&list("warehouse, shop"), "shop", "");
    check(&format!("matchLabels: {{{key}: shop}}"), "namespace=shop", "");
}

#[test]
fn selectors_that_no_label_can_meet_are_refused() {
    refused(
        "  endpointSelector: {matchLabels: {app: 'web '}}\n  ingress: [{}]",
        "matchLabels[\"app\"]: no label has the value \"web \"",
    );
    let peer = "  ingress: [{fromEndpoints: [{matchExpressions: [{key: app, operator: In, values: ['web*']}]}]}]";
    refused(&format!("{SUBJECT}{peer}"), "values[0]: no label has the value \"web*\"");
    let account = format!("io.cilium.k8s.policy.serviceaccount: {}", "a".repeat(100));
    assert!(parse(&format!("{SUBJECT}  ingress: [{{fromEndpoints: [{{matchLabels: {{{account}}}}}]}}]")).is_ok());
    let label = format!("io.cilium.k8s.namespace.labels.{}: x", "a".repeat(60));
    assert!(parse(&format!("{SUBJECT}  ingress: [{{fromEndpoints: [{{matchLabels: {{{label}}}}}]}}]")).is_ok());
}

#[test]
fn whom_a_refused_policy_would_protect_is_read_all_the_same() {
    fn check(kind: &'static str, namespace: &str, spec: &str, subject: Option<&str>, directions: (bool, bool)) {
        let key = ObjectKey { kind, namespace: namespace.into(), name: "p".into() };
        let reading = crate::read(&"p.yaml".into(), &crate::Text { text: format!("spec: {spec}"), is_whole: true });
        let meant = policy_target(&key, &reading.documents[0].value).unwrap();
        assert_eq!(meant.subject.map(|subject| subject.to_string()).as_deref(), subject, "{spec}");
        assert_eq!((meant.ingress, meant.egress), directions, "{spec}");
    }
    let (shop, app) = ("k8s:io.kubernetes.pod.namespace=shop", "any:app=web");
    let web = format!("{app},{shop}");
    check(
        "CiliumNetworkPolicy",
        "shop",
        "{endpointSelector: {matchLabels: {app: web}}, ingres: []}",
        Some(&web),
        (true, false),
    );
    check("CiliumNetworkPolicy", "shop", "{endpointSelector: 1}", None, (true, true));
    check(CLUSTERWIDE, "", "{endpointSelector: {matchLabels: {app: web}}, egressDeny: []}", Some(app), (false, true));
    check(NETWORK_POLICY, "shop", "{podSelector: {}}", Some(shop), (true, false));
    check(NETWORK_POLICY, "shop", "{podSelector: {}, policyTypes: [Egress]}", Some(shop), (false, true));
}

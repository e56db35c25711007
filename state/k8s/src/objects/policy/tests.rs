use std::sync::Arc;

use model::{Defaults, Peer, PortProto, Protocol};

use super::*;
use crate::kinds::{CLUSTERWIDE, NETWORK_POLICY};

fn parse(spec: &str) -> Result<Vec<Arc<Rule>>, String> {
    with_remarks(spec).map(|(rules, _)| rules)
}

fn with_remarks(spec: &str) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), String> {
    with_defaults(spec, Defaults::NEWEST)
}

fn with_defaults(spec: &str, defaults: Defaults) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), String> {
    with_options(spec, &ParseOptions { defaults, ..ParseOptions::test() })
}

fn with_options(spec: &str, options: &ParseOptions) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), String> {
    let text = format!(
        "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {{name: p, namespace: shop}}\nspec:\n{spec}"
    );
    let reading = crate::read(&"p.yaml".into(), &crate::Text { text, is_whole: true });
    let key = ObjectKey { kind: "CiliumNetworkPolicy", namespace: "shop".into(), name: "p".into() };
    super::parse(&reading.documents[0], &key, options).map_err(|refused| refused.to_string())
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
        rules[0].ingress[0].peers.as_ref().unwrap()[0].to_string()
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
    assert_eq!(ports, [PortProto::new(80, Protocol::Any), PortProto::new(53, Protocol::Udp)].map(Into::into));
    // The release read the first of these as "every port, from everybody".
    for nothing in ["{toPorts: []}", "{toPorts: [{ports: []}]}", "{fromEntities: [all], icmps: [{fields: []}]}"] {
        assert_eq!(peers(nothing).peers, Some(Vec::new()), "{nothing}");
    }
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
fn what_cilium_refuses_is_refused_with_its_path() {
    refused("  ingress: []", "spec: endpointSelector is required");
    refused(
        &format!("{SUBJECT}  ingress: [{{fromCIDR: [10.0.0.0/33]}}]"),
        "spec.ingress[0].fromCIDR[0]: prefix length",
    );
    let group = "  egress: [{toCIDRSet: [{cidrGroupRef: a, cidr: 10.0.0.0/8}]}]";
    refused(&format!("{SUBJECT}{group}"), "spec.egress[0].toCIDRSet[0]: exactly one of cidr");
    let outside = "  egress: [{toCIDRSet: [{cidr: 10.0.0.0/8, except: [11.0.0.0/16]}]}]";
    refused(&format!("{SUBJECT}{outside}"), "toCIDRSet[0].except[0]: 11.0.0.0/16 is not within 10.0.0.0/8");
    let mixed = "  egress: [{toCIDRSet: [{cidr: 10.0.0.0/8}], toCIDR: [10.0.0.0/8]}]";
    refused(&format!("{SUBJECT}{mixed}"), "combining toCIDR and toCIDRSet");
    let port = |port: &str, rest: &str| format!("egress: [{{toPorts: [{{ports: [{{{port}}}], {rest}}}]}}]");
    let (http, dns) = ("rules: {http: [{}]}", "rules: {dns: [{matchName: a}]}");
    for (rules, expected) in [
        (port("port: '80'", http), "spec.egress[0].toPorts[0].ports[0]: HTTP rules need `protocol: TCP`"),
        (port("port: '0', protocol: TCP", http), "rules.http needs a port other than 0"),
        (port("port: '80', protocol: TCP", "rules: {http: [{path: '('}]}"), "http[0].path: \"(\" is not a regular"),
        (port("port: '53', endPort: 54", dns), "DNS rules cannot have a range"),
        (port("port: '53'", dns).replace("egress", "ingress"), "DNS rules are allowed only in egress"),
        (port("port: '53'", dns).replace("egress", "egressDeny"), "spec.egressDeny[0].toPorts[0].rules: not supported"),
        (port("port: '9092'", "rules: {kafka: [{}]}"), "rules.kafka: Cilium 1.20 has removed"),
        (port("port: 'http_2'", ""), "not a number from 0 to 65535, nor a name"),
        (port("port: '80', endPort: 65536", ""), "endPort: 65536 is not a number"),
        (port("port: '1', protocol: GRE", ""), "protocol GRE has no ports"),
        ("egressDeny: [{toFQDNs: [{matchName: a}]}]".to_owned(), "DNS names cannot be denied"),
        ("egress: [{toFQDNs: [{matchName: '*.a'}]}]".to_owned(), "belongs into matchPattern"),
        ("egress: [{toServices: [{}]}]".to_owned(), "k8sService or k8sServiceSelector is required"),
        ("ingress: [{fromRequires: [{}]}]".to_owned(), "Cilium 1.19 has removed it"),
        ("ingress: [{icmps: [{fields: [{type: Ech}]}]}]".to_owned(), "a name such as Echo"),
        ("ingress: [{icmps: [{}], toPorts: [{}]}]".to_owned(), "icmps and toPorts cannot be in one element"),
        ("nodeSelector: {}".to_owned(), "only a CiliumClusterwideNetworkPolicy can select nodes"),
    ] {
        refused(&format!("{SUBJECT}  {rules}"), expected);
    }
    refused(&format!("{SUBJECT}  ingress: [{{fromEntities: [moon]}}]"), "spec.ingress[0].fromEntities[0]: entity");
    let both = "  ingress: [{fromEntities: [all], fromEndpoints: [{}]}]";
    refused(&format!("{SUBJECT}{both}"), "combining fromEndpoints and fromEntities");
    let bad = "  ingress: [{fromEndpoints: [{matchExpressions: [{key: a, operator: In}]}]}]";
    refused(&format!("{SUBJECT}{bad}"), "matchExpressions[0]: operator In needs values");
}

#[test]
fn what_cannot_be_enforced_allows_nothing_or_denies_to_everybody() {
    let check = |rules: &str, missing: &str, peers: &str| {
        let rule = parse(&format!("{SUBJECT}  {rules}")).unwrap().remove(0);
        assert!(rule.missing.len() == 1 && rule.missing[0].to_string().contains(missing), "{:?}", rule.missing);
        assert_eq!(rule.peers().map(ToString::to_string).collect::<String>(), peers);
        assert!(rule.default_deny.egress && rule.egress[0].peers.is_some());
    };
    let authenticated = "egress: [{toEntities: [all], authentication: {mode: required}}]";
    check(
        authenticated,
        "spec.egress[0].authentication: authentication needs --mesh-auth-mutual-enabled, so this element",
        "",
    );
    check("egress: [{toGroups: [{aws: {}}]}]", "allows nothing", "entity none");
    check("egressDeny: [{toGroups: [{aws: {}}]}]", "denies its ports to everybody", "entity all");
    check("egress: [{toPorts: [{ports: [{port: '0', protocol: VRRP}]}]}]", "ports[0].protocol: protocols other", "");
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

/// Regression: each clusterwide policy was said to need the host firewall.
#[test]
fn only_a_node_selector_makes_a_rule_one_for_nodes() {
    let is_for_nodes = |selector: &str| {
        let text = format!(
            "apiVersion: cilium.io/v2\nkind: {CLUSTERWIDE}\nmetadata: {{name: p}}\nspec: {{{selector}: {{}}, ingress: [{{}}]}}"
        );
        let reading = crate::read(&"p.yaml".into(), &crate::Text { text, is_whole: true });
        let key = ObjectKey { kind: CLUSTERWIDE, namespace: "".into(), name: "p".into() };
        let (rules, _) = super::parse(&reading.documents[0], &key, &ParseOptions::test()).unwrap();
        rules[0].is_for_nodes()
    };
    assert!(is_for_nodes("nodeSelector"));
    assert!(!is_for_nodes("endpointSelector"));
}

/// Regression: any namespace could end TLS with the operator's copy of another's key.
#[test]
fn a_secret_of_another_namespace_must_be_shared() {
    let opens = |shared: Option<&[&str]>, field: &str, namespace: &str| {
        let envoy_shared_secrets = shared.map(|list| list.iter().map(ToString::to_string).collect());
        let gateway = Some(gateway::Options { envoy_shared_secrets, ..gateway::Options::default() });
        let tls = format!("{field}: {{secret: {{namespace: '{namespace}', name: site}}}}");
        let spec = format!("{SUBJECT}  egress: [{{toPorts: [{{ports: [{{port: '443', protocol: TCP}}], {tls}}}]}}]");
        let (rules, _) = with_options(&spec, &ParseOptions { gateway, ..ParseOptions::test() }).unwrap();
        rules[0].missing.is_empty()
    };
    for field in ["terminatingTLS", "originatingTLS"] {
        assert!(opens(None, field, "bank") && !opens(None, field, "causeway-secrets"));
        assert!(opens(Some(&[]), field, "") && !opens(Some(&[]), field, "kube-system"));
        assert!(opens(Some(&["bank"]), field, "bank") && opens(Some(&["bank/site"]), field, "bank"));
        assert!(!opens(Some(&["bank/other"]), field, "bank"));
    }
}

/// Regression: a pod got to a backend with the client certificate of another namespace's Gateway.
#[test]
fn a_listener_that_was_made_for_another_namespace_cannot_be_named() {
    let opens = |name: &str| {
        let listener =
            format!("listener: {{name: l, envoyConfig: {{kind: CiliumClusterwideEnvoyConfig, name: {name}}}}}");
        let spec =
            format!("{SUBJECT}  egress: [{{toPorts: [{{ports: [{{port: '80', protocol: TCP}}], {listener}}}]}}]");
        let (rules, _) = with_options(&spec, &ParseOptions { gateway: None, ..ParseOptions::test() }).unwrap();
        rules[0].missing.is_empty()
    };
    assert!(opens("for-all") && opens("cilium-gateway.shop.edge.80"));
    for name in ["cilium-gateway.bank.edge.80", "cilium-mesh.bank.web.80", "cilium-ingress.bank.web", "cilium-ingress"]
    {
        assert!(!opens(name), "{name}");
    }
}

/// Regression: an upgrade from 0.2.0 refused such policies, and opened their pods.
#[test]
fn with_the_defaults_of_0_2_an_error_in_what_it_did_not_read_closes_only_its_ports() {
    for wrong in [
        "rules: {http: [{headerMatches: [{name: X, secret: {name: s, key: k}}]}]}",
        "originatingTLS: {secret: {name: s}, trustedCa: ca}",
        "listener: {name: l, envoyConfig: {name: c, namespace: n}}",
    ] {
        let ports = format!("[{{ports: [{{port: '53'}}]}}, {{ports: [{{port: '80', protocol: TCP}}], {wrong}}}]");
        let spec = format!("{SUBJECT}  egress: [{{toPorts: {ports}}}]");
        assert!(parse(&spec).is_err(), "{wrong}");
        let (rules, remarks) = with_defaults(&spec, Defaults::V0_2).unwrap();
        assert_eq!(rules[0].egress[0].ports, [PortProto::new(53, Protocol::Any).into()], "{wrong}");
        assert_eq!(rules[0].missing[0].path, remarks[0].path);
    }
}

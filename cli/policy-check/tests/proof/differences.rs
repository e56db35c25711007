//! Where we differ from Cilium 1.20.2 on purpose. `docs/compatibility.md` has the reasons.
//!
//! No flow is excused. The brute-force evaluator knows both behaviours of each row: with all of Cilium's it must equal Cilium
//! on every flow, and with none of them our engine.

use policy::HttpRules;
use serde_json::{Value, json};

use crate::brute::Brute;
use crate::case::{Case, Flow, ICMP, Sides, TCP, Verdict, ip, text};
use crate::cilium::Cilium;
use crate::engine::Engine;
use crate::generate;

/// What Cilium does, and we do not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Difference {
    /// A port with HTTP rules is open, through Envoy.
    HttpIsProxied,
    /// DNS rules and `toFQDNs` work in policies for nodes.
    NodesUseNames,
    /// ICMP type 0 stands for every type.
    IcmpTypeZero,
    /// Port 0 is every port, also with an `endPort`.
    PortZeroHasNoEnd,
    /// On ingress, a named port with an `endPort` is a range.
    NameBeginsARange,
    /// `enableDefaultDeny: true` has no effect on a direction without rules.
    DefaultDenyNeedsARule,
    /// With `--enable-policy=always` the node cannot reach a pod that no ingress rule selects.
    NodeNeedsARule,
    /// Ports beside `toServices` that finds no Service, or beside `toFQDNs: []`, are open to every peer.
    NobodyIsEverybody,
    /// `toServices` in a deny rule is not resolved: its ports are denied to every peer, and without ports nothing is.
    DenyIgnoresServices,
    /// A selector that matches an identity without labels selects every pod and node, also those that it excludes.
    NegationSelectsAggregates,
    /// A `namespaceSelector` that only excludes also selects nodes and the world.
    NamespacesHaveMoreThanPods,
    /// `cidrGroupSelector` sees the labels of all groups that have an address together, and none for other addresses.
    GroupLabelsBelongToAddresses,
    /// Where rules may select nodes by labels, `toEndpoints` sees the cluster label of nodes.
    EndpointsSeeNodeLabels,
}

/// Which of Cilium's behaviours the brute-force evaluator shows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dialect {
    differences: u32,
    redirects: Redirects,
}

/// Which redirects an evaluator can tell from a plain allow.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Redirects {
    All,
    UnlessTheNodeDrops,
    None,
}

/// The smallest case of a difference: the spec of a policy, a flow, and whether Cilium lets it pass.
struct Example {
    difference: Difference,
    spec: Value,
    flow: Flow,
    passes_in_cilium: bool,
}

fn examples() -> [Example; 13] {
    use Difference::*;
    let (pod, other_pod, node, other_node, outside) =
        ("10.1.0.11", "10.1.0.12", "192.168.1.1", "192.168.1.2", "3.3.3.3");
    let flow = |from, to, protocol, port| Flow { from: ip(from), to: ip(to), protocol, port };
    let web = |to| flow(pod, to, TCP, 80);
    let egress = |element: Value| json!({"endpointSelector": {}, "egress": [element]});
    let port_80 = json!([{"ports": [{"port": "80", "protocol": "TCP"}]}]);
    let http = json!([{"ports": port_80[0]["ports"], "rules": {"http": [{"method": "GET"}]}}]);
    let dns = json!([{"ports": [{"port": "53"}], "rules": {"dns": [{"matchPattern": "*"}]}}]);
    let from_name = json!([{"ports": [{"port": "http", "endPort": 9000}]}]);
    let service = |name| json!([{"k8sService": {"serviceName": name}}]);
    let expressions = |list: Value| json!([{"matchExpressions": list}]);
    let elsewhere = json!({"key": "io.kubernetes.pod.namespace", "operator": "NotIn", "values": ["shop", "bank"]});
    let cluster = |operator| json!({"key": "io.cilium.k8s.policy.cluster", "operator": operator});
    let unlabelled = json!({"matchExpressions": [{"key": "use", "operator": "DoesNotExist"}]});
    let not_blue = json!({
        "namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["blue"]}]},
        "podSelector": {"matchExpressions": [cluster("DoesNotExist")]},
    });
    let denies_service = json!({
        "endpointSelector": {}, "egress": [{"toEntities": ["all"]}],
        "egressDeny": [{"toServices": service("s0"), "toPorts": port_80}],
    });
    let closes_ingress = json!({"endpointSelector": {}, "egress": [{}], "enableDefaultDeny": {"ingress": true}});
    [
        (HttpIsProxied, egress(json!({"toPorts": http})), web(outside), true),
        (NodesUseNames, json!({"nodeSelector": {}, "egress": [{"toPorts": dns}]}), flow(node, outside, TCP, 53), true),
        (IcmpTypeZero, egress(json!({"icmps": [{"fields": [{"type": 0}]}]})), flow(pod, outside, ICMP, 8), true),
        (PortZeroHasNoEnd, egress(json!({"toPorts": [{"ports": [{"port": "0", "endPort": 79}]}]})), web(outside), true),
        (
            NameBeginsARange,
            json!({"endpointSelector": {}, "ingress": [{"toPorts": from_name}]}),
            flow(outside, pod, TCP, 9000),
            true,
        ),
        (DefaultDenyNeedsARule, closes_ingress, flow(outside, pod, TCP, 80), true),
        (
            NodeNeedsARule,
            json!({"nodeSelector": {}, "egress": [{"toEntities": ["all"]}]}),
            flow(node, pod, TCP, 80),
            false,
        ),
        (NobodyIsEverybody, egress(json!({"toServices": service("absent"), "toPorts": port_80})), web(outside), true),
        (DenyIgnoresServices, denies_service, web(outside), false),
        (
            NegationSelectsAggregates,
            egress(json!({"toEndpoints": expressions(json!([elsewhere, cluster("DoesNotExist")]))})),
            web(other_pod),
            true,
        ),
        (NamespacesHaveMoreThanPods, json!({"podSelector": {}, "egress": [{"to": [not_blue]}]}), web(outside), true),
        (
            GroupLabelsBelongToAddresses,
            egress(json!({"toCIDRSet": [{"cidrGroupSelector": unlabelled}]})),
            web(outside),
            true,
        ),
        (
            EndpointsSeeNodeLabels,
            egress(json!({"toEndpoints": expressions(json!([elsewhere]))})),
            web(other_node),
            true,
        ),
    ]
    .map(|(difference, spec, flow, passes_in_cilium)| Example { difference, spec, flow, passes_in_cilium })
}

#[test]
fn each_listed_difference_occurs() {
    let Some(mut cilium) = Cilium::start("each_listed_difference_occurs") else { return };
    for Example { difference, spec, flow, passes_in_cilium } in examples() {
        let enable_policy = if difference == Difference::NodeNeedsARule { "always" } else { "default" };
        let case = Case { enable_policy, ..only(&spec, flow) };
        let (theirs, ours) = (cilium.judge(&case).verdicts[0], Engine::new(&case, HttpRules::Closed).by_rows()[0]);
        let passes = [theirs, ours].map(|sides| sides.into_iter().all(Verdict::passes));
        assert_eq!(passes, [passes_in_cilium, !passes_in_cilium], "{difference:?}");
        assert_eq!(
            Brute::new(&case).verdicts(flow, Dialect::OURS.with(difference)),
            theirs,
            "{difference:?} is the reason"
        );
    }
}

/// The one difference in what is taken at all.
#[test]
fn a_port_without_quotes_is_taken_here_and_refused_by_cilium() {
    let Some(mut cilium) = Cilium::start("a_port_without_quotes_is_taken_here_and_refused_by_cilium") else { return };
    let spec = json!({"endpointSelector": {}, "egress": [{"toPorts": [{"ports": [{"port": 80}]}]}]});
    let case = only(&spec, examples()[0].flow);
    assert_eq!((cilium.judge(&case).refused.len(), Engine::refused(&case).len()), (1, 0));
}

/// A case with one policy, in which every pod is in the namespace `shop` and calls its port 80 `http`.
fn only(spec: &Value, flow: Flow) -> Case {
    let mut objects = generate::case(1, 0).objects;
    objects.retain(|object| !text(&object["kind"]).ends_with("Policy"));
    for pod in objects.iter_mut().filter(|object| object["kind"] == "Pod") {
        pod["spec"]["containers"][0]["ports"] = json!([{"name": "http", "containerPort": 80}]);
        pod["metadata"]["namespace"] = "shop".into();
    }
    let (version, kind, metadata) = match spec.get("podSelector") {
        Some(_) => ("networking.k8s.io/v1", "NetworkPolicy", json!({"namespace": "shop", "name": "example"})),
        None => ("cilium.io/v2", "CiliumClusterwideNetworkPolicy", json!({"name": "example"})),
    };
    objects.push(json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}));
    let (invalid, names, flows) = (Default::default(), Default::default(), vec![flow]);
    Case {
        default_local_cluster: true,
        enable_policy: "default",
        allow_localhost: true,
        objects,
        invalid,
        names,
        flows,
    }
}

impl Difference {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        static ALL: std::sync::LazyLock<Vec<Difference>> =
            std::sync::LazyLock::new(|| examples().iter().map(|example| example.difference).collect());
        ALL.iter().copied()
    }
}

impl Dialect {
    pub(crate) const OURS: Self = Self { differences: 0, redirects: Redirects::All };

    /// Only a difference with an example counts.
    pub(crate) fn cilium() -> Self {
        Difference::all().fold(Self::OURS, Self::with)
    }

    pub(crate) fn has(self, difference: Difference) -> bool {
        self.differences & 1 << difference as u32 != 0
    }

    pub(crate) fn with(self, difference: Difference) -> Self {
        Self { differences: self.differences | 1 << difference as u32, ..self }
    }

    pub(crate) fn without(self, difference: Difference) -> Self {
        Self { differences: self.differences & !(1 << difference as u32), ..self }
    }

    pub(crate) fn seeing(self, redirects: Redirects) -> Self {
        Self { redirects, ..self }
    }

    /// What an evaluator of this dialect can see of the verdicts.
    pub(crate) fn shows(self, [egress, ingress]: Sides, to_node: bool) -> Sides {
        let is_hidden = match self.redirects {
            Redirects::All => false,
            Redirects::UnlessTheNodeDrops => to_node && !ingress.passes(),
            Redirects::None => true,
        };
        [if egress == Verdict::Dns && is_hidden { Verdict::Allowed } else { egress }, ingress]
    }
}

//! Counts for each form of policy how many verdicts a rule of that form has decided.

use std::collections::BTreeMap;

use crate::brute::Element;
use crate::case::Case;

/// A rule has a form if [`describe`] contains all of its parts.
const FORMS: &[&[&str]] = &[
    &["kind CiliumNetworkPolicy "],
    &["kind CiliumClusterwideNetworkPolicy "],
    &["kind NetworkPolicy ", "section ingress"],
    &["kind NetworkPolicy ", "section egress"],
    &["kind NetworkPolicy ", "podSelector"],
    &["kind NetworkPolicy ", "namespaceSelector"],
    &["kind NetworkPolicy ", "ipBlock", "except"],
    &["kind NetworkPolicy ", "endPort"],
    &["kind NetworkPolicy ", r#""port":"http""#],
    &["several specs"],
    &["host firewall", "section ingress "],
    &["host firewall", "section egress "],
    &["host firewall", "Deny "],
    &["section ingressDeny"],
    &["section egressDeny"],
    &["leaves open"],
    &["every cluster", "Endpoints"],
    &["own cluster", "Endpoints"],
    &["fromEndpoints"],
    &["toEndpoints"],
    &["Endpoints", "io.kubernetes.pod.namespace"],
    &["Endpoints", "io.cilium.k8s.namespace.labels"],
    &["Endpoints", "io.cilium.k8s.policy.serviceaccount"],
    &["Endpoints", "io.cilium.k8s.policy.cluster"],
    &["Endpoints", "reserved:"],
    &[r#""operator":"In""#],
    &[r#""operator":"NotIn""#],
    &[r#""operator":"Exists""#],
    &[r#""operator":"DoesNotExist""#],
    &[r#"Entities":["all"]"#],
    &[r#"Entities":["world"]"#],
    &[r#"Entities":["world-ipv4"]"#],
    &[r#"Entities":["world-ipv6"]"#],
    &[r#"Entities":["cluster"]"#],
    &[r#"Entities":["cluster-mesh"]"#],
    &[r#"Entities":["host"]"#],
    &[r#"Entities":["remote-node"]"#],
    &[r#"Entities":["kube-apiserver"]"#],
    &[r#"Entities":["health"]"#],
    &[r#"Entities":["init"]"#],
    &[r#"Entities":["ingress"]"#],
    &[r#"Entities":["unmanaged"]"#],
    &[r#""fromCIDR""#],
    &[r#""toCIDR""#],
    &["fromCIDRSet", "except"],
    &["toCIDRSet", "except"],
    &["cidrGroupRef"],
    &["cidrGroupSelector"],
    &["fromNodes"],
    &["toNodes"],
    &[r#""k8sService""#],
    &["k8sServiceSelector"],
    &["toFQDNs", "matchName"],
    &["toFQDNs", "matchPattern"],
    &[r#""rules":{"dns""#],
    &[r#""rules":{"http""#],
    &["section ingress", r#""port":"http""#],
    &["section egress", r#""port":"http""#],
    &["toPorts", "endPort"],
    &[r#""port":"0""#],
    &["SCTP"],
    &["icmps", "IPv4"],
    &["icmps", "IPv6"],
    &["icmps", "EchoRequest"],
];

#[derive(Default)]
pub(crate) struct Forms {
    /// By the position in [`FORMS`].
    decided: BTreeMap<usize, usize>,
}

impl Forms {
    pub(crate) fn count(&mut self, case: &Case, element: &Element<'_>, verdicts: usize) {
        let described = describe(case, element);
        for (position, parts) in FORMS.iter().enumerate() {
            if parts.iter().all(|part| described.contains(part)) {
                *self.decided.entry(position).or_default() += verdicts;
            }
        }
    }

    /// Each form with its count, the rarest first.
    pub(crate) fn rarest_first(&self) -> Vec<(usize, String)> {
        let count = |position| self.decided.get(&position).copied().unwrap_or(0);
        let mut forms: Vec<_> = FORMS.iter().enumerate().map(|(at, parts)| (count(at), parts.join(" + "))).collect();
        forms.sort();
        forms
    }
}

fn describe(case: &Case, Element { policy, spec, section, value }: &Element<'_>) -> String {
    let facts = [
        (policy.get("specs").is_some() && policy.get("spec") != Some(spec), "several specs"),
        (spec.get("nodeSelector").is_some(), "host firewall"),
        (spec["enableDefaultDeny"][section.trim_end_matches("Deny")] == false, "leaves open"),
        (case.default_local_cluster, "own cluster"),
        (!case.default_local_cluster, "every cluster"),
    ];
    let facts: Vec<&str> = facts.into_iter().filter_map(|(holds, fact)| holds.then_some(fact)).collect();
    format!("kind {} section {section} {facts:?} {value}", policy["kind"].as_str().unwrap())
}

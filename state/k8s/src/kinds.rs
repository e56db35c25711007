//! Which kinds of objects are used, refused or ignored.

use gateway::api::{GROUP, kind};
use model::{EnvoyConfigName, Ingress, RedirectPolicy, bgp};

use crate::spelling::most_similar;

/// How objects of a kind are handled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KindSupport {
    /// Used.
    Used(&'static str),
    /// A misspelt kind or version, with the kind that is probably meant.
    Refused(&'static str, String),
    /// Configures a feature of Cilium that does not exist here, so it has no effect.
    WithoutEffect(String),
    /// Not related to the network.
    Ignored,
}

/// The kinds that are used, with API groups and versions.
const SUPPORTED: [(&str, &[&str], &str); 40] = [
    ("", &["v1"], "Namespace"),
    ("", &["v1"], "Node"),
    ("", &["v1"], "Pod"),
    ("", &["v1"], "Service"),
    ("discovery.k8s.io", &["v1"], "EndpointSlice"),
    ("cilium.io", &["v2"], "CiliumNode"),
    ("cilium.io", &["v2", "v2alpha1"], "CiliumPodIPPool"),
    ("cilium.io", &["v2"], "CiliumNetworkPolicy"),
    ("cilium.io", &["v2"], "CiliumIdentity"),
    ("cilium.io", &["v2alpha1", "v2"], BALANCER_POOL),
    ("cilium.io", &["v2alpha1"], ANNOUNCEMENT_POLICY),
    ("cilium.io", &["v2"], EGRESS_POLICY),
    ("cilium.io", &["v2"], REDIRECT_POLICY),
    ("cilium.io", &["v2alpha1", "v2"], bgp::CLUSTER_CONFIG),
    ("cilium.io", &["v2alpha1", "v2"], bgp::PEER_CONFIG),
    ("cilium.io", &["v2alpha1", "v2"], bgp::ADVERTISEMENT),
    ("cilium.io", &["v2alpha1", "v2"], bgp::NODE_CONFIG),
    ("cilium.io", &["v2alpha1", "v2"], bgp::NODE_OVERRIDE),
    ("cilium.io", &["v2"], "CiliumEndpoint"),
    ("cilium.io", &["v2", "v2alpha1"], "CiliumEndpointSlice"),
    ("multicluster.x-k8s.io", &["v1alpha1", "v1beta1"], "ServiceExport"),
    ("multicluster.x-k8s.io", &["v1alpha1", "v1beta1"], "ServiceImport"),
    ("cilium.io", &["v2"], CLUSTERWIDE),
    ("cilium.io", &["v2alpha1", "v2"], CIDR_GROUP),
    ("networking.k8s.io", &["v1"], NETWORK_POLICY),
    ("networking.k8s.io", &["v1"], Ingress::KIND),
    ("networking.k8s.io", &["v1"], INGRESS_CLASS),
    ("cilium.io", &["v2"], EnvoyConfigName::KIND),
    ("cilium.io", &["v2"], EnvoyConfigName::CLUSTERWIDE_KIND),
    (GROUP, &["v1beta1", "v1"], kind::CLASS),
    (GROUP, &["v1beta1", "v1"], kind::GATEWAY),
    (GROUP, &["v1"], kind::LISTENER_SET),
    (GROUP, &["v1beta1", "v1"], kind::HTTP),
    (GROUP, &["v1alpha2", "v1"], kind::GRPC),
    (GROUP, &["v1alpha2", "v1alpha3", "v1"], kind::TLS),
    (GROUP, &["v1alpha2", "v1"], kind::TCP),
    (GROUP, &["v1alpha2", "v1"], kind::UDP),
    (GROUP, &["v1alpha2", "v1beta1", "v1"], kind::GRANT),
    (GROUP, &["v1alpha3", "v1"], kind::BACKEND_TLS),
    ("cilium.io", &["v2alpha1"], kind::PARAMETERS),
];

pub(crate) const NETWORK_POLICY: &str = model::PolicyKind::Kubernetes.name();
pub(crate) const CLUSTERWIDE: &str = model::PolicyKind::Clusterwide.name();
pub(crate) const CIDR_GROUP: &str = "CiliumCIDRGroup";
pub(crate) const BALANCER_POOL: &str = "CiliumLoadBalancerIPPool";
pub(crate) const ANNOUNCEMENT_POLICY: &str = "CiliumL2AnnouncementPolicy";
pub(crate) const REDIRECT_POLICY: &str = RedirectPolicy::KIND;
pub(crate) const PEERING_POLICY: &str = "CiliumBGPPeeringPolicy";
pub(crate) const EGRESS_POLICY: &str = "CiliumEgressGatewayPolicy";
pub(crate) const INGRESS_CLASS: &str = "IngressClass";

/// Kinds without a namespace.
const CLUSTER_WIDE: [&str; 21] = [
    kind::CLASS,
    bgp::CLUSTER_CONFIG,
    bgp::PEER_CONFIG,
    bgp::ADVERTISEMENT,
    bgp::NODE_CONFIG,
    bgp::NODE_OVERRIDE,
    PEERING_POLICY,
    INGRESS_CLASS,
    EnvoyConfigName::CLUSTERWIDE_KIND,
    "Namespace",
    "Node",
    "CertificateSigningRequest",
    "CiliumNode",
    "CiliumPodIPPool",
    "CiliumIdentity",
    "CiliumEndpointSlice",
    CLUSTERWIDE,
    CIDR_GROUP,
    BALANCER_POOL,
    ANNOUNCEMENT_POLICY,
    EGRESS_POLICY,
];

/// The short names that kubectl knows.
const SHORT: [(&str, &str); 23] = [
    ("gc", kind::CLASS),
    ("gtw", kind::GATEWAY),
    ("lset", kind::LISTENER_SET),
    ("refgrant", kind::GRANT),
    ("btlspolicy", kind::BACKEND_TLS),
    ("cbgpcluster", bgp::CLUSTER_CONFIG),
    ("cbgppeer", bgp::PEER_CONFIG),
    ("cbgpadvert", bgp::ADVERTISEMENT),
    ("cbgpnode", bgp::NODE_CONFIG),
    ("cbgpnodeoverride", bgp::NODE_OVERRIDE),
    ("clrp", REDIRECT_POLICY),
    ("ing", Ingress::KIND),
    ("cec", EnvoyConfigName::KIND),
    ("ccec", EnvoyConfigName::CLUSTERWIDE_KIND),
    ("ns", "Namespace"),
    ("no", "Node"),
    ("po", "Pod"),
    ("svc", "Service"),
    ("cnp", "CiliumNetworkPolicy"),
    ("ccnp", CLUSTERWIDE),
    ("ccg", CIDR_GROUP),
    ("cegp", EGRESS_POLICY),
    ("netpol", NETWORK_POLICY),
];

/// The kind that a command line means, as kubectl reads it: in any case, in the plural, or by its short name.
///
/// # Errors
/// With all kinds, if it is none of them.
pub fn kind_named(text: &str) -> Result<&'static str, String> {
    let word = text.split('.').next().unwrap_or_default().to_lowercase();
    let plural = word.strip_suffix("ies").map(|stem| format!("{stem}y"));
    let singulars = [Some(&*word), word.strip_suffix('s'), word.strip_suffix("es"), plural.as_deref()];
    let kinds = SUPPORTED.map(|(.., kind)| kind);
    let found = kinds.into_iter().find(|kind| singulars.contains(&Some(&kind.to_lowercase())));
    let found = found.or(["configmap", "configmaps", "cm"].contains(&&*word).then_some(kind::CONFIG_MAP));
    let found = SHORT.iter().find(|(short, _)| *short == word).map(|(_, kind)| *kind).or(found);
    found.ok_or_else(|| format!("{text:?} is no kind that Causeway reads; there are {}", kinds.join(", ")))
}

pub fn is_namespaced(kind: &str) -> bool {
    !CLUSTER_WIDE.contains(&kind)
}

pub(crate) fn support_of(api_version: &str, kind: &str) -> KindSupport {
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    let same = |(ours, versions, name): &(&str, &[&str], &'static str)| {
        *ours == group && versions.contains(&version) && *name == kind
    };
    match (SUPPORTED.iter().find(|known| same(known)), group, kind) {
        (Some((.., name)), ..) => KindSupport::Used(name),
        (None, "", "Endpoints") => {
            KindSupport::WithoutEffect("Endpoints is not read: write an EndpointSlice".to_owned())
        }
        (None, "cilium.io", PEERING_POLICY) => KindSupport::Refused(
            PEERING_POLICY,
            "Cilium has removed this kind: write nodeSelector, localASN and the neighbors into a CiliumBGPClusterConfig, their \
             timers into a CiliumBGPPeerConfig, and exportPodCIDR and serviceSelector into a CiliumBGPAdvertisement; docs/bgp.md \
             has an example"
                .to_owned(),
        ),
        _ => misspelt(group, kind).unwrap_or_else(|| match group {
            "cilium.io" | "policy.networking.k8s.io" => {
                KindSupport::WithoutEffect(format!("{kind} is not supported yet, and has no effect"))
            }
            _ => KindSupport::Ignored,
        }),
    }
}

/// Kinds of these groups whose names are similar to a supported one, but different.
const SIMILAR_KINDS: [&str; 4] = ["BackendLBPolicy", "CiliumNodeConfig", "Endpoints", "PodTemplate"];

/// Detects a misspelt kind, or one with another version or API group.
fn misspelt(group: &str, kind: &str) -> Option<KindSupport> {
    let known = SUPPORTED.iter();
    let is_kubernetes =
        group.is_empty() || ["apps", "extensions"].contains(&group) || known.clone().any(|known| known.0 == group);
    let names: Vec<&str> = known.clone().map(|known| known.2).collect();
    let near = most_similar(kind, &names).filter(|_| is_kubernetes && !SIMILAR_KINDS.contains(&kind))?;
    let (group, versions, name) = known.clone().find(|known| known.2 == near)?;
    let slash = if group.is_empty() { "" } else { "/" };
    let version = versions.last()?;
    Some(KindSupport::Refused(
        name,
        format!("there is no such kind: write apiVersion: {group}{slash}{version} and kind: {name}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_an_agent_does_is_its_business() {
        fn check(api_version: &str, kind: &str, expected: &str) {
            let found = match support_of(api_version, kind) {
                KindSupport::Used(_) => "ours".to_owned(),
                KindSupport::Ignored => "none".to_owned(),
                KindSupport::Refused(_, why) | KindSupport::WithoutEffect(why) => why,
            };
            assert!(found.contains(expected), "{api_version} {kind}: {found}");
        }
        check("v1", "Service", "ours");
        check("cilium.io/v2", "CiliumNetworkPolicy", "ours");
        for (version, kind) in [
            ("apps/v1", "Deployment"),
            ("v1", "Secret"),
            ("networking.k8s.io/v1", "IPAddress"),
            ("serving.knative.dev/v1", "Service"),
            ("crd.projectcalico.org/v1", "NetworkPolicy"),
            ("networking.istio.io/v1", "Gateway"),
        ] {
            check(version, kind, "none");
        }
        check("networking.k8s.io/v1", "NetworkPolicy", "ours");
        check("cilium.io/v2", "CiliumClusterwideNetworkPolicy", "ours");
        check("cilium.io/v2alpha1", "CiliumBGPPeerConfig", "ours");
        check("cilium.io/v2alpha1", "CiliumBGPPeeringPolicy", "into a CiliumBGPClusterConfig");
        check("cilium.io/v2alpha1", "CiliumNodeConfig", "has no effect");
        check("v1", "service", "write apiVersion: v1 and kind: Service");
        check("v1", "Service.", "write apiVersion: v1 and kind: Service");
        check("cilium.io/v2", "CiliumNetworkPolcy", "and kind: CiliumNetworkPolicy");
        check("cilium.io/v1", "CiliumNetworkPolicy", "write apiVersion: cilium.io/v2 and");
        check("extensions/v1beta1", "NetworkPolicy", "write apiVersion: networking.k8s.io/v1 and");
        check("v1", "EndpointSlice", "write apiVersion: discovery.k8s.io/v1 and");
    }
}

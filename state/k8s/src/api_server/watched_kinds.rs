//! Which kinds a process reads from the API server, and where it finds them.

use model::{EnvoyConfigName, Ingress, NodeName, bgp};

use crate::identity_mode::IdentityMode;
use crate::kinds::{
    ANNOUNCEMENT_POLICY, BALANCER_POOL, CIDR_GROUP, CLUSTERWIDE, EGRESS_POLICY, INGRESS_CLASS, NETWORK_POLICY,
    PEERING_POLICY, REDIRECT_POLICY, is_namespaced,
};
use crate::write::cilium_objects::{NODE_LABEL, node_label};

/// A kind to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedKind {
    /// The kind.
    pub kind: &'static str,
    /// The API versions to try, in order. An older CustomResourceDefinition may lack the first.
    pub(super) versions: &'static [&'static str],
    /// The name in paths.
    pub(super) plural: &'static str,
    /// Selects some of the objects by their fields.
    pub(super) fields: Option<String>,
    /// Selects some of the objects by their labels.
    pub(super) labels: Option<String>,
    /// `None`: all namespaces.
    namespace: Option<String>,
    /// Whether the kind is part of Kubernetes. Others need a CustomResourceDefinition; without it there are no objects.
    pub(super) is_built_in: bool,
}

pub(crate) const MULTI_CLUSTER: &[&str; 2] = &["multicluster.x-k8s.io/v1beta1", "multicluster.x-k8s.io/v1alpha1"];

// === impl WatchedKind ===

impl WatchedKind {
    /// What an agent reads: what concerns all nodes, and the objects of its own node.
    pub fn of_agent(node: &NodeName) -> Vec<Self> {
        let mut kinds = Self::of_both();
        kinds.extend([
            Self { fields: Some(format!("spec.nodeName={node}")), ..Self::built_in("Pod", &["v1"], "pods") },
            Self { fields: Some(format!("metadata.name={node}")), ..Self::nodes() },
            Self::custom(ANNOUNCEMENT_POLICY, &["cilium.io/v2alpha1"], "ciliuml2announcementpolicies"),
            Self::custom(CIDR_GROUP, &["cilium.io/v2", "cilium.io/v2alpha1"], "ciliumcidrgroups"),
            Self::custom(EGRESS_POLICY, &["cilium.io/v2"], "ciliumegressgatewaypolicies"),
        ]);
        kinds
    }

    /// What an operator reads.
    pub fn of_operator(identities: IdentityMode) -> Vec<Self> {
        let mut kinds = Self::of_both();
        kinds.extend([
            Self::custom("CiliumNode", &["cilium.io/v2"], "ciliumnodes"),
            Self::custom("CiliumPodIPPool", &["cilium.io/v2", "cilium.io/v2alpha1"], "ciliumpodippools"),
            Self::custom(BALANCER_POOL, &["cilium.io/v2", "cilium.io/v2alpha1"], "ciliumloadbalancerippools"),
            Self::custom("ServiceExport", MULTI_CLUSTER, "serviceexports"),
        ]);
        if identities.writes_objects() {
            kinds.push(Self::custom("CiliumIdentity", &["cilium.io/v2"], "ciliumidentities"));
        }
        kinds
    }

    /// What both read beside that if CiliumEnvoyConfigs are in use.
    pub fn of_envoy(options: &gateway::Options) -> impl Iterator<Item = Self> {
        let kinds = [
            Self::custom(EnvoyConfigName::KIND, &["cilium.io/v2"], "ciliumenvoyconfigs"),
            Self::custom(EnvoyConfigName::CLUSTERWIDE_KIND, &["cilium.io/v2"], "ciliumclusterwideenvoyconfigs"),
        ];
        options.uses_configs().then_some(kinds).into_iter().flatten()
    }

    /// What an operator reads beside that if it serves Ingresses.
    pub fn of_ingress(options: &gateway::Options) -> impl Iterator<Item = Self> {
        let kinds = [
            Self::built_in(Ingress::KIND, &["networking.k8s.io/v1"], "ingresses"),
            Self::built_in(INGRESS_CLASS, &["networking.k8s.io/v1"], "ingressclasses"),
        ];
        options.enable_ingress_controller.then_some(kinds).into_iter().flatten()
    }

    /// What an operator reads, and writes the status of, with Gateway API.
    pub fn of_gateway_api() -> Vec<Self> {
        gateway::api::KINDS.iter().map(|(kind, plural, versions)| Self::custom(kind, versions, plural)).collect()
    }

    /// What an agent reads beside that with BGP.
    pub fn of_bgp_agent(node: &NodeName) -> [Self; 4] {
        [
            Self { fields: Some(format!("metadata.name={node}")), ..Self::bgp(bgp::NODE_CONFIG) },
            Self::bgp(bgp::PEER_CONFIG),
            Self::bgp(bgp::ADVERTISEMENT),
            Self::custom("CiliumPodIPPool", &["cilium.io/v2", "cilium.io/v2alpha1"], "ciliumpodippools"),
        ]
    }

    /// What an operator reads beside that with BGP.
    pub fn of_bgp_operator() -> Vec<Self> {
        let kinds = [bgp::CLUSTER_CONFIG, bgp::PEER_CONFIG, bgp::ADVERTISEMENT, bgp::NODE_OVERRIDE].map(Self::bgp);
        // Only to say what replaces it.
        let removed = Self::custom(PEERING_POLICY, &["cilium.io/v2alpha1"], "ciliumbgppeeringpolicies");
        kinds.into_iter().chain([removed]).collect()
    }

    /// What an operator writes for BGP, whole or in its status, and the Nodes.
    pub fn written_for_bgp() -> Vec<Self> {
        let kinds = [bgp::CLUSTER_CONFIG, bgp::PEER_CONFIG, bgp::NODE_CONFIG].map(Self::bgp);
        kinds.into_iter().chain([Self::nodes()]).collect()
    }

    fn bgp(kind: &'static str) -> Self {
        let plural = match kind {
            bgp::CLUSTER_CONFIG => "ciliumbgpclusterconfigs",
            bgp::PEER_CONFIG => "ciliumbgppeerconfigs",
            bgp::ADVERTISEMENT => "ciliumbgpadvertisements",
            bgp::NODE_CONFIG => "ciliumbgpnodeconfigs",
            _ => "ciliumbgpnodeconfigoverrides",
        };
        Self::custom(kind, &["cilium.io/v2"], plural)
    }

    /// What an operator writes for Envoy.
    pub fn written_for_envoy(options: &gateway::Options) -> Vec<Self> {
        let labels = Some(format!("{}={}", gateway::MANAGED_BY.0, gateway::MANAGED_BY.1));
        let ours = |kind: Self| Self { labels: labels.clone(), ..kind };
        let mut kinds: Vec<_> = Self::of_envoy(options).map(ours).collect();
        kinds.extend(Self::of_ingress(options).take(1));
        let labels = [
            (options.enable_ingress_controller, gateway::SERVICE_LABEL),
            (options.api.enable_gateway_api, gateway::api::SERVICE_LABEL),
        ];
        for (_, label) in labels.iter().filter(|(is_on, _)| *is_on) {
            kinds.push(Self { labels: Some((*label).to_owned()), ..Self::built_in("Service", &["v1"], "services") });
        }
        if labels.iter().any(|(is_on, _)| *is_on) {
            kinds.push(ours(Self::built_in("EndpointSlice", &["discovery.k8s.io/v1"], "endpointslices")));
        }
        let secrets = |namespace: &str| Self {
            namespace: Some(namespace.to_owned()),
            ..Self::built_in("Secret", &["v1"], "secrets")
        };
        let copies = options.secret_copies();
        kinds.extend(copies.of_gateways.iter().chain(&copies.of_others).map(|it| ours(secrets(it))));
        kinds.dedup();
        kinds
    }

    /// The objects that an agent keeps for its node.
    pub fn written_by_agent(node: &NodeName, with_endpoints: bool) -> Vec<Self> {
        let custom = |kind, plural| Self::custom(kind, &["cilium.io/v2"], plural);
        let (fields, labels) = (format!("metadata.name={node}"), format!("{NODE_LABEL}={}", node_label(node)));
        let endpoints = Self { labels: Some(labels), ..custom("CiliumEndpoint", "ciliumendpoints") };
        let node = Self { fields: Some(fields), ..custom("CiliumNode", "ciliumnodes") };
        std::iter::once(node).chain(with_endpoints.then_some(endpoints)).collect()
    }

    /// Services, the EndpointSlices of some managers, and optionally the kinds of the Multi-Cluster Services API.
    pub fn of_mesh_services(with_imports: bool, managers: &[&str]) -> Vec<Self> {
        let labels = Some(format!("endpointslice.kubernetes.io/managed-by in ({})", managers.join(",")));
        let mut kinds = vec![
            Self::built_in("Service", &["v1"], "services"),
            Self { labels, ..Self::built_in("EndpointSlice", &["discovery.k8s.io/v1"], "endpointslices") },
        ];
        if with_imports {
            kinds.push(Self::custom("ServiceExport", MULTI_CLUSTER, "serviceexports"));
            kinds.push(Self::custom("ServiceImport", MULTI_CLUSTER, "serviceimports"));
        }
        kinds
    }

    /// All Nodes.
    pub fn nodes() -> Self {
        Self::built_in("Node", &["v1"], "nodes")
    }

    /// The CertificateSigningRequests for one signer.
    pub fn signing_requests(signer: &str) -> Self {
        let all =
            Self::built_in("CertificateSigningRequest", &["certificates.k8s.io/v1"], "certificatesigningrequests");
        Self { fields: Some(format!("spec.signerName={signer}")), ..all }
    }

    /// The Pods of a namespace that match a label selector.
    pub fn pods_of(namespace: &str, labels: &str) -> Self {
        let (namespace, labels) = (Some(namespace.to_owned()), Some(labels.to_owned()));
        Self { namespace, labels, ..Self::built_in("Pod", &["v1"], "pods") }
    }

    /// One Secret or ConfigMap. Rights for its name alone are enough.
    pub(crate) fn one_of(is_secret: bool, namespace: &str, name: &str) -> Self {
        let (kind, plural) = if is_secret { ("Secret", "secrets") } else { ("ConfigMap", "configmaps") };
        let (namespace, fields) = (Some(namespace.to_owned()), Some(format!("metadata.name={name}")));
        Self { namespace, fields, ..Self::built_in(kind, &["v1"], plural) }
    }

    /// The kind, and the fields that select its objects.
    pub(crate) fn selection(&self) -> String {
        format!("{}({})", self.kind, self.fields.as_deref().unwrap_or_default())
    }

    /// A field selector for at most one object, which we have the right to list.
    pub(super) fn single_object(&self) -> &str {
        // No object has this name.
        self.fields.as_deref().filter(|_| ["Secret", "ConfigMap"].contains(&self.kind)).unwrap_or("metadata.name=-")
    }

    /// Namespaces, Services with their backends, and policies.
    fn of_both() -> Vec<Self> {
        vec![
            Self::built_in("Namespace", &["v1"], "namespaces"),
            Self::built_in("Service", &["v1"], "services"),
            Self::built_in("EndpointSlice", &["discovery.k8s.io/v1"], "endpointslices"),
            Self::custom("ServiceImport", MULTI_CLUSTER, "serviceimports"),
            Self::built_in(NETWORK_POLICY, &["networking.k8s.io/v1"], "networkpolicies"),
            Self::custom("CiliumNetworkPolicy", &["cilium.io/v2"], "ciliumnetworkpolicies"),
            Self::custom(CLUSTERWIDE, &["cilium.io/v2"], "ciliumclusterwidenetworkpolicies"),
            Self::custom(REDIRECT_POLICY, &["cilium.io/v2"], "ciliumlocalredirectpolicies"),
        ]
    }

    fn built_in(kind: &'static str, versions: &'static [&'static str], plural: &'static str) -> Self {
        Self { kind, versions, plural, fields: None, labels: None, namespace: None, is_built_in: true }
    }

    fn custom(kind: &'static str, versions: &'static [&'static str], plural: &'static str) -> Self {
        Self { is_built_in: false, ..Self::built_in(kind, versions, plural) }
    }

    /// The path of all objects: `/apis/cilium.io/v2/ciliumnodes`.
    pub(super) fn path(&self, version: &str) -> String {
        self.path_in(version, self.namespace.as_deref())
    }

    /// A path below which a name means one object.
    pub(super) fn path_in_one_namespace(&self, version: &str) -> String {
        self.path_in(version, self.namespace.as_deref().or(is_namespaced(self.kind).then_some("default")))
    }

    fn path_in(&self, version: &str, namespace: Option<&str>) -> String {
        let namespace = namespace.map(|namespace| format!("namespaces/{namespace}/")).unwrap_or_default();
        let root = if version.contains('/') { "apis" } else { "api" };
        format!("/{root}/{version}/{namespace}{}", self.plural)
    }

    /// Whether objects of a kind protect pods, or say who reaches them. Their last valid version must survive a restart.
    pub(crate) fn is_policy(kind: &str) -> bool {
        kind.ends_with("NetworkPolicy")
            || kind.ends_with("EnvoyConfig")
            || kind.starts_with("CiliumBGP")
            || [REDIRECT_POLICY, EGRESS_POLICY, CIDR_GROUP, Ingress::KIND].contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{KindSupport, support_of};

    #[test]
    fn every_kind_that_is_read_is_known_with_all_its_versions() {
        let node: NodeName = "n1".parse().unwrap();
        let kinds = WatchedKind::of_agent(&node).into_iter().chain(WatchedKind::of_operator(IdentityMode::Crd));
        for kind in kinds
            .chain(WatchedKind::of_bgp_agent(&node))
            .chain(WatchedKind::of_bgp_operator())
            .chain(WatchedKind::of_gateway_api())
        {
            for version in kind.versions {
                let known = support_of(version, kind.kind);
                let is_known =
                    matches!(&known, KindSupport::Used(name) | KindSupport::Refused(name, _) if *name == kind.kind);
                assert!(is_known, "{version} {}: {known:?}", kind.kind);
            }
        }
    }

    /// Regression: they were looked for in a namespace, so their watch never began.
    #[test]
    fn signing_requests_have_no_namespace() {
        let requests = WatchedKind::signing_requests("signer");
        assert_eq!(requests.path_in_one_namespace(requests.versions[0]), requests.path(requests.versions[0]));
    }

    #[test]
    fn an_agent_reads_only_its_own_pods() {
        let kinds = WatchedKind::of_agent(&"n1".parse().unwrap());
        let pods = kinds.iter().find(|kind| kind.kind == "Pod").unwrap();
        assert_eq!((pods.fields.as_deref(), pods.path("v1")), (Some("spec.nodeName=n1"), "/api/v1/pods".to_owned()));
        let pools = WatchedKind::of_operator(IdentityMode::Crd)
            .into_iter()
            .find(|kind| kind.kind == "CiliumPodIPPool")
            .unwrap();
        assert_eq!(pools.path("cilium.io/v2"), "/apis/cilium.io/v2/ciliumpodippools");
    }
}

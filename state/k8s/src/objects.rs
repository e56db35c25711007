//! Parses objects, with a pure function and a file for each kind.

use std::fmt;
use std::sync::Arc;

use model::{EnvoyConfigName, Families, Ingress, Rule, Selector, Service, ServiceName};
use serde_json::Value;
use tables::{BackendSet, IpPool, MeshObject, Namespace, NodeObject, Pod, RoutingObject, TrafficObject, TrafficSpec};

use crate::kinds::{
    ANNOUNCEMENT_POLICY, BALANCER_POOL, CIDR_GROUP, EGRESS_POLICY, INGRESS_CLASS, KindSupport, NETWORK_POLICY,
    REDIRECT_POLICY, is_namespaced, support_of,
};
use crate::{Document, PolicyOptions, Refused, Remark, spelling};

mod announcement_policy;
mod balancer_pool;
mod bgp;
mod cidr_group;
mod cilium_keys;
mod egress_policy;
mod endpoint_slice;
mod envoy_config;
mod exported;
mod gateway_api;
mod ingress;
mod ip_pool;
mod metadata;
mod namespace;
mod network_policy;
mod node;
mod pod;
mod policy;
mod redirect_policy;
mod routing;
mod service;
mod service_import;

pub use cidr_group::CidrGroup;
pub use gateway_api::gateway_object;
pub(crate) use gateway_api::is_kind as is_gateway_kind;
pub use ingress::{claims_of as ingress_claims, class_of as ingress_class};
pub(crate) use policy::cidr::peer as cidr_peer;
pub(crate) use policy::selector::limit_to_cluster;

/// A parsed object.
#[derive(Debug, Clone, PartialEq)]
pub enum Object {
    /// A Namespace.
    Namespace(Namespace),
    /// A Node or a CiliumNode.
    Node(NodeObject),
    /// A CiliumPodIPPool.
    IpPool(IpPool),
    /// A pool for load balancers, a policy for announcements, egress gateways or redirects, or an object for BGP.
    Traffic(TrafficObject),
    /// A CiliumEnvoyConfig, an Ingress or its class.
    Routing(RoutingObject),
    /// An object of Gateway API, or one that only it refers to.
    Gateway(Box<gateway::api::Object>),
    /// A Pod.
    Pod(Pod),
    /// A Service.
    Service(Arc<Service>),
    /// A ServiceImport: the Service for the backends of all clusters.
    Import(Arc<Service>),
    /// An EndpointSlice: its backends, and the complete slice for other clusters.
    Slice(BackendSet, MeshObject),
    /// An object that is only exported to other clusters.
    Mesh(MeshObject),
    /// The rules of a network policy of any kind.
    Policy(Vec<Arc<Rule>>),
    /// A CiliumCIDRGroup.
    CidrGroup(CidrGroup),
}

/// The key of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectKey {
    /// The kind.
    pub kind: &'static str,
    /// The namespace; empty for kinds without one.
    pub namespace: Arc<str>,
    /// The name.
    pub name: Arc<str>,
}

/// The result of parsing an object.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// Valid, with remarks.
    Taken(Box<Object>, Vec<Remark>),
    /// Invalid.
    Refused(Refused),
    /// It configures a feature that does not exist here.
    WithoutEffect(Refused),
    /// It is not related to the network.
    NotOurs,
}

/// The pods that a refused policy would protect, as far as it can be parsed.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyTarget {
    /// The selector of these pods.
    pub subject: Option<Selector>,
    /// Whether it restricts incoming traffic.
    pub ingress: bool,
    /// Whether it restricts outgoing traffic.
    pub egress: bool,
}

/// Options for parsing.
#[derive(Debug, Clone)]
pub struct ParseOptions {
    /// The name of this cluster.
    pub cluster: Arc<str>,
    /// Whether peer selectors without a cluster select only this one (`--policy-default-local-cluster`).
    pub default_local_cluster: bool,
    /// The address families of pods. They determine how addresses outside the cluster are matched.
    pub families: Families,
    /// Whether ServiceExports and ServiceImports get derived Services (Multi-Cluster Services API).
    pub derive_services: bool,
    /// Whether nodes serve Services to the outside, by their agent or by kube-proxy. If not, Services that ask for it get a remark.
    pub serves_outside: bool,
    /// Which policies are in force.
    pub policy: PolicyOptions,
    /// What is done with Ingresses and CiliumEnvoyConfigs; `None` for a command that does not know.
    pub gateway: Option<gateway::Options>,
    /// The release whose defaults apply.
    pub defaults: model::Defaults,
}

/// Parses a document. Returns its key, if it is valid, and the result.
pub fn parse(document: &Document, options: &ParseOptions) -> (Option<ObjectKey>, Verdict) {
    let refused = |path: &str, rule: &str| (None, Verdict::Refused(Refused::at(path, rule)));
    if !document.value.is_object() {
        return refused("", "not a Kubernetes object: it has no fields such as apiVersion and kind");
    }
    let text = |field: &str| document.value.get(field).and_then(Value::as_str).unwrap_or_default();
    let (version, kind) = (text("apiVersion"), text("kind"));
    match (version, kind) {
        ("", "") => return refused("", "not a Kubernetes object: apiVersion and kind are required"),
        ("", _) => return refused("apiVersion", "required"),
        (_, "") => return refused("kind", "required"),
        _ => {}
    }
    // A kind with a similar-looking Unicode letter would be unknown, and silently ignored.
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/.-".contains(&byte));
    for (field, text) in [("apiVersion", version), ("kind", kind)] {
        if !is_plain(text) {
            return refused(field, &format!("{text:?} has letters that no kind of Kubernetes has"));
        }
    }
    let (kind, refused) = match support_of(version, kind) {
        KindSupport::Used(NETWORK_POLICY) if !options.policy.enable_k8s_networkpolicy => {
            return (None, Verdict::NotOurs);
        }
        KindSupport::Used(kind) | KindSupport::Refused(kind, _)
            if routing::is_foreign(kind, &document.value, options)
                || gateway_api::is_foreign(kind, &document.value, options) =>
        {
            return (None, Verdict::NotOurs);
        }
        KindSupport::Used(kind) => (kind, None),
        KindSupport::Refused(kind, why) => (kind, Some(Refused::at("", why))),
        KindSupport::WithoutEffect(why) => return (None, Verdict::WithoutEffect(Refused::at("", why))),
        KindSupport::Ignored if gateway_api::has_authorities(&document.value, options) => {
            (gateway::api::kind::CONFIG_MAP, None)
        }
        KindSupport::Ignored => return (None, Verdict::NotOurs),
    };
    let (namespace, name) = match metadata::names(&document.value, is_namespaced(kind)) {
        Ok(names) => names,
        Err(refused) => return (None, Verdict::Refused(refused)),
    };
    let key = ObjectKey { kind, namespace, name };
    let mut verdict = match refused {
        Some(refused) => Verdict::Refused(refused),
        None => object(&key, document, options).unwrap_or_else(Verdict::Refused),
    };
    if let Verdict::Taken(_, remarks) = &mut verdict {
        remarks.extend(cilium_keys::missing(&document.value));
    }
    // An API server has checked the spelling. A field that we do not know is one of a newer Kubernetes.
    if let (Verdict::Taken(_, remarks), None) = (&mut verdict, document.place()) {
        remarks.retain(|remark| !spelling::is_about_unknown_field(remark));
    }
    (Some(key), verdict)
}

/// The pods that a refused policy would protect; `None` for other kinds.
pub(crate) fn policy_target(key: &ObjectKey, document: &Document) -> Option<PolicyTarget> {
    policy::policy_target(key, &document.value)
}

fn object(key: &ObjectKey, document: &Document, options: &ParseOptions) -> Result<Verdict, Refused> {
    let (value, namespace, name) = (&document.value, Arc::clone(&key.namespace), Arc::clone(&key.name));
    let service_name = || {
        ServiceName::try_new(&key.namespace, &key.name).map_err(|error| Refused::at("metadata.name", error.to_string()))
    };
    let plain = |object| Ok(Verdict::Taken(Box::new(object), Vec::new()));
    let traffic = |spec| plain(Object::Traffic(TrafficObject { kind: key.kind, name: Arc::clone(&key.name), spec }));
    match key.kind {
        BALANCER_POOL => traffic(TrafficSpec::Pool(balancer_pool::parse(value)?)),
        ANNOUNCEMENT_POLICY => traffic(TrafficSpec::Announcement(announcement_policy::parse(value)?)),
        EGRESS_POLICY => traffic(TrafficSpec::Egress(egress_policy::parse(value)?)),
        REDIRECT_POLICY => {
            let spec = TrafficSpec::Redirect(redirect_policy::parse(value, service_name()?)?);
            plain(Object::Traffic(TrafficObject { kind: key.kind, name: format!("{namespace}/{name}").into(), spec }))
        }
        kind if kind.starts_with("CiliumBGP") => {
            let (spec, remarks) = bgp::parse(kind, value)?;
            let object = TrafficObject { kind, name, spec: TrafficSpec::Bgp(spec) };
            Ok(Verdict::Taken(Box::new(Object::Traffic(object)), remarks))
        }
        Ingress::KIND | INGRESS_CLASS | EnvoyConfigName::KIND | EnvoyConfigName::CLUSTERWIDE_KIND => {
            routing::parse(key, value, options)
        }
        kind if gateway_api::is_kind(kind) => gateway_api::parse(key, document, options),
        "Namespace" => plain(Object::Namespace(namespace::parse(value, name)?)),
        "Node" => plain(Object::Node(node::parse(value, &name)?)),
        "CiliumNode" => plain(Object::Node(node::parse_cilium(value, &name)?)),
        "CiliumPodIPPool" => plain(Object::IpPool(ip_pool::parse(value, name)?)),
        "Pod" => {
            pod::parse(value, namespace, name).map(|(pod, remarks)| Verdict::Taken(Box::new(Object::Pod(pod)), remarks))
        }
        "Service" => service::parse(value, service_name()?, options, document.place().is_some()),
        "EndpointSlice" => endpoint_slice::parse(document, &options.cluster, &namespace, name),
        "CiliumIdentity" => plain(Object::Mesh(exported::identity(value, name)?)),
        "CiliumEndpoint" => plain(Object::Mesh(exported::endpoint(value, namespace, name)?)),
        "CiliumEndpointSlice" => plain(Object::Mesh(exported::endpoint_slice(value, name)?)),
        "ServiceExport" => plain(Object::Mesh(exported::service_export(value, namespace, name)?)),
        "ServiceImport" => plain(Object::Import(Arc::new(service_import::parse(value, service_name()?)?))),
        CIDR_GROUP => plain(Object::CidrGroup(cidr_group::parse(value)?)),
        kind => {
            let parse = if kind == NETWORK_POLICY { network_policy::parse } else { policy::parse };
            let (rules, remarks) = parse(document, key, options)?;
            Ok(Verdict::Taken(Box::new(Object::Policy(rules)), remarks))
        }
    }
}

// === impl ParseOptions ===

impl ParseOptions {
    /// The defaults for a cluster with both address families, whose nodes serve the outside. No Services are derived.
    pub fn new(cluster: &str) -> Self {
        Self {
            cluster: cluster.into(),
            default_local_cluster: true,
            families: Families { ipv4: true, ipv6: true },
            derive_services: false,
            serves_outside: true,
            policy: PolicyOptions::default(),
            gateway: None,
            defaults: model::Defaults::NEWEST,
        }
    }

    /// Options of a cluster `east`.
    #[cfg(test)]
    pub(crate) fn test() -> Self {
        Self { derive_services: true, serves_outside: false, ..Self::new("east") }
    }
}

// === impl ObjectKey ===

impl ObjectKey {
    /// The key of a Service, or of another object with its name.
    pub(crate) fn of(kind: &'static str, name: &ServiceName) -> Self {
        Self { kind, namespace: name.namespace().into(), name: name.name().into() }
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.namespace {
            "" => write!(f, "{} {}", self.kind, self.name),
            namespace => write!(f, "{} {namespace}/{}", self.kind, self.name),
        }
    }
}

#[cfg(test)]
mod tests;

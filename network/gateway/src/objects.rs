//! The objects of a plan, as Kubernetes has them.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::RandomState;
use std::sync::Arc;

use model::{EnvoyConfigName, Ingress, SERVICE_NAME, ServiceName, ServiceRef, UdpRoute};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tables::Alarm;

use crate::listener::Listener;
use crate::{api, resources};

/// The label of all objects of a plan, and its value.
pub const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "causeway-operator");
/// The label of the Services of Ingresses.
pub const SERVICE_LABEL: &str = "cilium.io/ingress";

/// The annotation of a Gateway's object that says how much of it is not for the routes of other namespaces.
pub const OWN_PERCENT: &str = "causeway/own-percent";

/// The annotations of a Service that say who reaches its load balancer.
pub const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
pub const RANGES_POLICY: &str = "service.cilium.io/src-ranges-policy";

/// What is to be there.
#[derive(Debug, Default)]
pub struct Plan {
    pub objects: Vec<Arc<Value>>,
    /// The Service of the shared Ingresses, if there are any. The chart has one of its own.
    pub shared_service: Option<Value>,
    pub served: Vec<Served>,
    pub problems: Vec<Problem>,
    /// Of the objects of Gateway API.
    pub statuses: Vec<api::Status>,
    /// Who owns the hosts of the shared Ingresses, and the ports of the nodes. `None` where each node plans by itself, and all must come to the same result.
    pub holders: Option<crate::Holders>,
    /// The Gateways that are not accepted. They get no new objects.
    pub(crate) kept: BTreeSet<String>,
    /// The names of the clusterwide objects of Ingresses that are refused.
    pub(crate) kept_objects: BTreeSet<String>,
    /// What the ports of the kept Gateways would be now.
    pub(crate) successors: Vec<Arc<Value>>,
    /// The ports of the nodes at which these objects and the kept ones listen.
    pub(crate) host_ports: BTreeSet<crate::host_ports::Held>,
    /// The ports of Services that routes have as their parent.
    pub(crate) routed: BTreeSet<(ServiceName, u16)>,
    /// `None` if they have no limit.
    pub(crate) guests: Option<api::Guests>,
    pub(crate) cache: Cache,
}

/// The objects for ports, each with the hash of its listener. Most of the time of a plan would go into making them again.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    pub(crate) hasher: RandomState,
    pub(crate) earlier: BTreeMap<EnvoyConfigName, Made>,
    pub(crate) made: BTreeMap<EnvoyConfigName, Made>,
}

#[derive(Debug, Clone)]
pub(crate) struct Made {
    pub(crate) hash: u64,
    pub(crate) object: Arc<Value>,
    pub(crate) guests: api::Guests,
}

/// An Ingress, and where clients reach it.
#[derive(Debug, Clone, PartialEq)]
pub struct Served {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    /// `None` on the host's network.
    pub service: Option<ServiceName>,
}

/// A part of an Ingress that is not served.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub uid: String,
    pub message: String,
}

impl Problem {
    pub(crate) fn of(ingress: &Ingress, message: String) -> Self {
        Self {
            namespace: Arc::clone(&ingress.namespace),
            name: Arc::clone(&ingress.name),
            uid: ingress.uid.clone(),
            message,
        }
    }
}

impl Plan {
    /// Whether an object of an earlier plan is to stay, though this one lacks it. One that uses another namespace does not, or a
    /// mistake in a Gateway would outlast that namespace's grant.
    pub fn keeps(&self, object: &Value) -> bool {
        let is_clusterwide = object["metadata"]["namespace"].is_null();
        if is_clusterwide && object["metadata"]["name"].as_str().is_some_and(|name| self.kept_objects.contains(name)) {
            return true;
        }
        let owner = object["metadata"]["annotations"][api::OWNER].as_str().filter(|owner| self.kept.contains(*owner));
        owner.and_then(|owner| owner.split_once('/')).is_some_and(|(namespace, _)| uses_only(object, namespace))
    }

    /// What takes the place of such an object.
    pub fn successor(&self, object: &Value) -> Option<Arc<Value>> {
        let is_same = |next: &&Arc<Value>| {
            next["kind"] == object["kind"]
                && ["namespace", "name"].iter().all(|field| next["metadata"][field] == object["metadata"][field])
        };
        self.successors.iter().find(is_same).filter(|_| !self.keeps(object)).cloned()
    }

    /// One for each Ingress with a problem.
    pub fn alarms(&self) -> Vec<Alarm> {
        let by_ingress =
            self.problems.chunk_by(|one, other| (&one.namespace, &one.name) == (&other.namespace, &other.name));
        let alarm = |Problem { namespace, name, message, .. }: &Problem| {
            Alarm::notice(
                format!("ingress/{namespace}/{name}"),
                runtime::printable(&format!("Ingress {namespace}/{name}: {message}")),
            )
        };
        by_ingress.filter_map(<[Problem]>::first).map(alarm).collect()
    }
}

/// Whether all backends and certificates of an object are in this namespace.
fn uses_only(object: &Value, namespace: &str) -> bool {
    if let Some(text) = object["metadata"]["annotations"][UdpRoute::ANNOTATION].as_str() {
        let is_own = |route: UdpRoute| route.backends.iter().all(|(service, ..)| service.namespace() == namespace);
        return text.parse().is_ok_and(is_own);
    }
    let resources = object["spec"]["resources"].as_array().map_or(&[][..], Vec::as_slice);
    xds::check(resources, "").is_ok_and(|used| {
        used.backends.iter().all(|service| service.namespace() == namespace)
            && used.secrets.iter().all(|secret| *secret.namespace == *namespace)
    })
}

/// A name of at most `max` letters. One that had to be changed ends with a hash, so that it stays unique.
pub(crate) fn name(whole: &str, max: usize, may_have_dots: bool) -> String {
    if whole.len() <= max && (may_have_dots || !whole.contains('.')) {
        return whole.to_owned();
    }
    let hash: String = Sha256::digest(whole)[..5].iter().map(|byte| format!("{byte:02x}")).collect();
    let start = &whole[..whole.len().min(max - 11)];
    // The first parts tell whose a clusterwide object is.
    let start = if may_have_dots { start.trim_end_matches('.').to_owned() } else { start.replace('.', "-") };
    format!("{start}-{hash}")
}

/// `namespace` is empty for a kind without one.
pub(crate) fn object(api_version: &str, kind: &str, namespace: &str, name: &str) -> Value {
    let mut metadata = json!({"name": name, "labels": {MANAGED_BY.0: MANAGED_BY.1}});
    if !namespace.is_empty() {
        metadata["namespace"] = namespace.into();
    }
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata})
}

pub(crate) fn config(
    name: &EnvoyConfigName,
    keeps_source: bool,
    services: Vec<Value>,
    (resources, backends): (Vec<Value>, BTreeSet<ServiceRef>),
) -> Value {
    let mut ports: BTreeMap<&ServiceName, Vec<&str>> = BTreeMap::new();
    backends.iter().for_each(|backend| ports.entry(&backend.service).or_default().push(&backend.port));
    let backend = |(service, ports): (&ServiceName, _)| json!({"name": service.name(), "namespace": service.namespace(), "number": ports});
    let backends: Vec<Value> = ports.into_iter().map(backend).collect();
    let mut config = object("cilium.io/v2", name.kind(), &name.namespace, &name.name);
    config["metadata"]["annotations"] = json!({"cec.cilium.io/use-original-source-address": keeps_source.to_string()});
    config["spec"] = json!({"services": services, "backendServices": backends});
    config["spec"]["resources"] = resources.into();
    config
}

/// `nodes` are the labels of those that listen on the host's network.
pub(crate) fn for_listener(
    name: &EnvoyConfigName,
    listener: &Listener,
    (service, ports): (&ServiceName, &[u16]),
    nodes: &[(String, String)],
) -> Value {
    let services = vec![json!({"name": service.name(), "namespace": service.namespace(), "ports": ports})];
    let mut config = config(name, listener.settings.is_transparent, services, resources::of(listener));
    for (key, value) in nodes.iter().filter(|_| listener.host_port.is_some()) {
        config["spec"]["nodeSelector"]["matchLabels"][key] = value.as_str().into();
    }
    config
}

/// Only an object of a namespace can have an owner that has one.
pub(crate) fn set_owner(object: &mut Value, (api_version, kind): (&str, &str), name: &str, uid: &str) {
    if !uid.is_empty() && !object["metadata"]["namespace"].is_null() {
        object["metadata"]["ownerReferences"] =
            json!([{"apiVersion": api_version, "kind": kind, "name": name, "uid": uid, "controller": true}]);
    }
}

pub(crate) fn service(name: &ServiceName, kind: &str, node_ports: [Option<u16>; 2]) -> Value {
    let mut ports =
        [("http", 80), ("https", 443)].map(|(name, port)| json!({"name": name, "port": port, "protocol": "TCP"}));
    for (port, node_port) in ports.iter_mut().zip(node_ports).filter_map(|(port, given)| Some((port, given?))) {
        port["nodePort"] = node_port.into();
    }
    let mut service = object("v1", "Service", name.namespace(), name.name());
    service["metadata"]["labels"][SERVICE_LABEL] = "true".into();
    service["spec"] = json!({"type": kind, "ports": ports, "ipFamilyPolicy": "PreferDualStack"});
    service
}

pub(crate) fn placeholder(service: &ServiceName) -> Value {
    let (ip, port) = Ingress::PLACEHOLDER;
    let mut slice = object("discovery.k8s.io/v1", "EndpointSlice", service.namespace(), service.name());
    slice["metadata"]["labels"][SERVICE_NAME] = service.name().into();
    slice["addressType"] = "IPv4".into();
    slice["endpoints"] = json!([{"addresses": [std::net::Ipv4Addr::from(ip)], "conditions": {"ready": true}}]);
    slice["ports"] = json!([{"port": port}]);
    slice
}

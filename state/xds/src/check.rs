//! Checks the resources of a CiliumEnvoyConfig as far as that is possible without Envoy, and finds what they refer to.

use std::collections::BTreeSet;

use model::{HttpPattern, SecretName, ServiceName};
use serde_json::Value;

use crate::{Fields, Invalid, Kind, cluster_field, encode, rights, walk};

/// Limits of an object of a namespace. Each listener takes ports of the node, and all wait while Envoy compiles expressions.
const MAX_LISTENERS: usize = 64;
const MAX_EXPRESSIONS: usize = 250_000;

/// Ends the names of the resources that the agent adds for a cluster.
pub const DETOUR: &str = "+detour";

/// Resources that can be given to Envoy once they have addresses and names of their own.
#[derive(Debug, Default)]
pub struct Checked {
    pub resources: Vec<Value>,
    pub listeners: Vec<String>,
    pub backends: BTreeSet<ServiceName>,
    pub secrets: BTreeSet<SecretName>,
    /// The size of all expressions, in instructions.
    pub expressions: usize,
    /// The clusters that Envoy may call for a client, beside its request.
    pub called: BTreeSet<String>,
}

struct Checker<'a> {
    namespace: &'a str,
    defined: BTreeSet<(Kind, &'a str)>,
    found: Checked,
}

/// `namespace` is empty for a clusterwide object.
///
/// # Errors
/// The first mistake. Its path begins with the index of the resource, if it is in one.
pub fn check(resources: &[Value], namespace: &str) -> Result<Checked, Invalid> {
    let mut checker = Checker { namespace, defined: BTreeSet::new(), found: Checked::default() };
    let within = |index: usize| move |invalid: Invalid| invalid.within(&format!("[{index}]"));
    let mut kinds = Vec::new();
    for (index, resource) in resources.iter().enumerate() {
        kinds.push(checker.define(resource).map_err(Invalid::new).map_err(within(index))?);
    }
    for (index, (resource, kind)) in resources.iter().zip(kinds).enumerate() {
        checker.resource(kind, resource.clone()).map_err(within(index))?;
    }
    if !namespace.is_empty() {
        rights::check_text(&checker.found.resources).map_err(Invalid::new)?;
    }
    Ok(checker.found)
}

/// The Service whose backends a cluster of the type EDS gets, and its port if it names one: `NAMESPACE/NAME[:PORT]`.
///
/// # Errors
/// A sentence, if it names none.
pub fn backends_of(cluster: &Fields, namespace: &str) -> Result<(ServiceName, Option<String>), String> {
    let named = cluster.get("eds_cluster_config").and_then(|config| config["service_name"].as_str());
    let text = named.filter(|name| !name.is_empty()).or_else(|| cluster.get("name")?.as_str()).unwrap_or_default();
    let (service, port) = text.split_once(':').map_or((text, None), |(service, port)| (service, Some(port.to_owned())));
    let (namespace, name) = service.split_once('/').unwrap_or((namespace, service));
    let service =
        ServiceName::try_new(namespace, name).ok().filter(|_| !port.as_ref().is_some_and(|it| it.contains(':')));
    let advice = "write NAMESPACE/NAME or NAMESPACE/NAME:PORT in eds_cluster_config.service_name";
    service.map(|service| (service, port)).ok_or_else(|| format!("{text:?} names no Service: {advice}"))
}

/// The port of a listener that has an address of its own.
pub fn host_port(resource: &Value) -> Option<u16> {
    crate::allowed::number(&resource["address"]["socket_address"]["port_value"]).map(|port| port as u16)
}

/// The Secret of Kubernetes that a name of SDS means.
///
/// # Errors
/// A sentence, if no Secret can have that name.
pub fn secret_of(name: &str, namespace: &str) -> Result<SecretName, String> {
    let (namespace, name) = name.split_once('/').unwrap_or((namespace, name));
    SecretName::try_new(namespace, name)
}

impl<'a> Checker<'a> {
    fn define(&mut self, resource: &'a Value) -> Result<Kind, String> {
        let kind = Kind::of(resource).filter(|kind| *kind != Kind::Endpoints);
        let kind =
            kind.ok_or("@type must be that of a Listener, RouteConfiguration, Cluster or Secret of Envoy's v3")?;
        let name = resource["name"].as_str().filter(|name| !name.is_empty()).ok_or("name is required")?;
        if name.ends_with(DETOUR) {
            return Err(format!("names that end in {DETOUR} are the agent's: choose another"));
        }
        if !self.defined.insert((kind, name)) {
            return Err(format!("there is an earlier {kind} {name:?}: give each a name of its own"));
        }
        self.found.listeners.extend((kind == Kind::Listener).then(|| name.to_owned()));
        if !self.namespace.is_empty() && self.found.listeners.len() > MAX_LISTENERS {
            return Err(format!("an object may have {MAX_LISTENERS} listeners: split it"));
        }
        Ok(kind)
    }

    fn resource(&mut self, kind: Kind, mut resource: Value) -> Result<(), Invalid> {
        let has_address = !resource["address"].is_null();
        walk(&mut resource, &mut |message, package, fields| {
            rights::check(message, package, fields, self.namespace.is_empty())?;
            if message == "FilterChainMatch" && fields.contains_key("destination_port") && !has_address {
                return Err(
                    "Envoy does not see the port of a Service: give each port a listener in spec.services".into()
                );
            }
            self.message(message, fields)
        })?;
        let url = resource.as_object_mut().and_then(|fields| fields.remove("@type"));
        encode(kind, &resource)?;
        resource["@type"] = url.into();
        self.found.resources.push(resource);
        Ok(())
    }

    fn message(&mut self, message: &str, fields: &Fields) -> Result<(), String> {
        let text = |field: &str| fields.get(field).and_then(Value::as_str);
        if let Some(cluster) = cluster_field(message).and_then(text) {
            if ["RouteAction.RequestMirrorPolicy", "HttpUri", "GrpcService.EnvoyGrpc"].contains(&message) {
                self.found.called.insert(cluster.to_owned());
            }
            return self.needs(Kind::Cluster, cluster);
        }
        match message {
            "Rds" => self.needs(Kind::Routes, text("route_config_name").unwrap_or_default())?,
            "Cluster" if fields.get("type").is_some_and(|kind| kind == "EDS" || kind == 3) => {
                let (service, _) = backends_of(fields, self.namespace)?;
                self.check_namespace("Service", service.namespace())?;
                self.found.backends.insert(service);
            }
            "SdsSecretConfig" if !self.defined.contains(&(Kind::Secret, text("name").unwrap_or_default())) => {
                let secret = secret_of(text("name").unwrap_or_default(), self.namespace)?;
                self.check_namespace("Secret", &secret.namespace)?;
                self.found.secrets.insert(secret);
            }
            "RegexMatcher" => {
                let pattern = text("regex").unwrap_or_default().parse::<HttpPattern>();
                self.found.expressions =
                    self.found.expressions.saturating_add(pattern.map_err(|error| error.to_string())?.size());
                if !self.namespace.is_empty() && self.found.expressions > MAX_EXPRESSIONS {
                    return Err(
                        "the expressions of this object are too large for Envoy: use fewer, or smaller ones".into()
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn needs(&self, kind: Kind, name: &str) -> Result<(), String> {
        match self.defined.contains(&(kind, name)) {
            true => Ok(()),
            false => Err(format!("this object has no {kind} {name:?}, and those of others cannot be used")),
        }
    }

    fn check_namespace(&self, kind: &str, namespace: &str) -> Result<(), String> {
        match model::may_refer(self.namespace, namespace, || false) {
            true => Ok(()),
            false => {
                Err(format!("only a CiliumClusterwideEnvoyConfig can use a {kind} of another namespace, {namespace}"))
            }
        }
    }
}

#[cfg(test)]
mod tests;

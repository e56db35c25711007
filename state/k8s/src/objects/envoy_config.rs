//! Parses CiliumEnvoyConfigs and CiliumClusterwideEnvoyConfigs.

use std::sync::Arc;

use gateway::MANAGED_BY;
use model::{Defaults, EnvoyConfig, EnvoyConfigName, NewDefault, ServiceName, ServiceRedirect, ServiceRef, UdpRoute};
use serde_json::Value;

use super::ObjectKey;
use super::policy::selector;
use crate::strict::{Fields, PathValue};
use crate::{Refused, Remark};

const KEEPS_SOURCE: &str = "cec.cilium.io/use-original-source-address";

pub(super) fn parse(value: &Value, key: &ObjectKey, defaults: Defaults) -> Result<(EnvoyConfig, Vec<Remark>), Refused> {
    let mut spec = PathValue::spec(value)?.fields()?;
    let [services, backends, resources, nodes] =
        ["services", "backendServices", "resources", "nodeSelector"].map(|it| spec.take(it));
    spec.finish()?;
    let resources = resources.ok_or_else(|| Refused::at("spec", "resources is required"))?;
    resources.items()?;
    let refused = |invalid: xds::Invalid| Refused::at(format!("{}{}", resources.path, invalid.path), invalid.rule);
    let checked = xds::check(resources.value.as_array().map_or(&[], Vec::as_slice), &key.namespace).map_err(refused)?;
    let mut remarks = Vec::new();
    if !key.namespace.is_empty()
        && let Err(beyond) = xds::check_allowed(&checked.resources).map_err(refused)
    {
        if defaults.have(NewDefault::EnvoyLimitsForNamespaces) {
            return Err(beyond);
        }
        let rule = format!("newer defaults will refuse this object: {}", beyond.rule);
        remarks.push(Remark { path: beyond.path, rule, degrades: false });
    }
    let text = serde_json::to_string(&checked.resources).expect("a value is always JSON");
    let [services, backends] = [services, backends].map(|list| list.map_or(Ok(Vec::new()), |list| list.items()));
    let detours = xds::memory_of_detours(&checked);
    let mut config = EnvoyConfig {
        name: EnvoyConfigName { namespace: Arc::clone(&key.namespace), name: Arc::clone(&key.name) },
        uid: value["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
        nodes: selector::plain(nodes)?,
        keeps_source: keeps_source(&value["metadata"])?,
        services: Vec::new(),
        backend_ports: Vec::new(),
        tenant: Arc::clone(&key.namespace),
        is_generated: value["metadata"]["labels"][MANAGED_BY.0] == MANAGED_BY.1,
        memory: xds::memory_of(&checked, text.len()),
        tenants_memory: 0,
        host_ports: checked.resources.iter().filter_map(xds::host_port).collect(),
        resources: text.into(),
        listeners: checked.listeners,
        backends: checked.backends,
        secrets: checked.secrets,
        udp: udp_route(&value["metadata"], key)?,
    };
    for at in services? {
        config.services.push(redirect(&at, &config)?);
    }
    if config.keeps_source {
        // Each family has a copy.
        config.memory = config.memory.saturating_add(detours).saturating_mul(2);
    }
    config.tenants_memory = config.memory;
    if config.tenant.is_empty() && config.is_generated {
        config.tenant = config.services.first().map_or("", |first| first.service.namespace()).into();
        let own = value["metadata"]["annotations"][gateway::OWN_PERCENT].as_str().and_then(|text| text.parse().ok());
        config.tenants_memory = (config.memory / 100).saturating_mul(own.unwrap_or(100));
    }
    for at in backends? {
        let mut fields = at.fields()?;
        let service = service(&at, &mut fields, &key.namespace)?;
        let port = |at: &PathValue<'_>| {
            at.value.as_u64().map_or_else(|| at.text().map(str::to_owned), |it| Ok(it.to_string()))
        };
        let ports = fields.list("number", port)?;
        fields.finish()?;
        config.backend_ports.extend(ports.into_iter().map(|port| ServiceRef { service: service.clone(), port }));
    }
    Ok((config, remarks))
}

fn udp_route(metadata: &Value, key: &ObjectKey) -> Result<Option<UdpRoute>, Refused> {
    let parse = |text: &str| {
        if key.namespace.is_empty() { text.parse() } else { Err("only a CiliumClusterwideEnvoyConfig may have it") }
    };
    let route = metadata["annotations"][UdpRoute::ANNOTATION].as_str().map(parse).transpose();
    route.map_err(|rule| Refused::at(format!("metadata.annotations[{:?}]", UdpRoute::ANNOTATION), rule))
}

/// It was a label before Cilium 1.16.
fn keeps_source(metadata: &Value) -> Result<bool, Refused> {
    let said = metadata["annotations"][KEEPS_SOURCE]
        .as_str()
        .or(metadata["labels"]["cilium.io/use-original-source-address"].as_str());
    let refused = |_| Refused::at(format!("metadata.annotations[{KEEPS_SOURCE:?}]"), "expected \"true\" or \"false\"");
    said.map_or(Ok(true), |word| word.to_lowercase().parse().map_err(refused))
}

fn redirect(at: &PathValue<'_>, config: &EnvoyConfig) -> Result<ServiceRedirect, Refused> {
    let mut fields = at.fields()?;
    let service = service(at, &mut fields, &config.name.namespace)?;
    let port = |at: &PathValue<'_>| {
        let port = at.value.as_u64().and_then(|port| u16::try_from(port).ok()).filter(|port| *port != 0);
        port.map_or_else(|| at.refuse("expected a number from 1 to 65535"), Ok)
    };
    let ports = fields.list("ports", port)?;
    let named = fields.take("listener").map(|at| at.text()).transpose()?.filter(|name| !name.is_empty());
    fields.finish()?;
    match config.listeners.iter().find(|listener| named.is_none_or(|name| name == *listener)) {
        Some(listener) => Ok(ServiceRedirect { service, ports, listener: listener.clone() }),
        None => at.refuse(format!("spec.resources has no listener {}", named.unwrap_or("for this Service"))),
    }
}

fn service(at: &PathValue<'_>, fields: &mut Fields<'_>, own: &str) -> Result<ServiceName, Refused> {
    let [name, namespace] = ["name", "namespace"].map(|field| fields.take(field).map(|at| at.text()).transpose());
    let Some(name) = name? else { return at.refuse("name is required") };
    let namespace = namespace?.filter(|text| !text.is_empty()).unwrap_or(if own.is_empty() { "default" } else { own });
    if !own.is_empty() && namespace != own {
        return at.refuse(format!(
            "only a CiliumClusterwideEnvoyConfig can use a Service of another namespace, {namespace}"
        ));
    }
    ServiceName::try_new(namespace, name).or_else(|error| at.refuse(error.to_string()))
}

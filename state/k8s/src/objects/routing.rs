//! Parses the objects that say how Envoy routes, and says which of them have no effect.

use std::sync::Arc;

use model::Ingress;
use serde_json::Value;
use tables::{RoutingObject, RoutingSpec};

use super::{Object, ObjectKey, ParseOptions, Verdict, envoy_config, ingress};
use crate::Refused;
use crate::kinds::INGRESS_CLASS;

/// Whether it is an Ingress or IngressClass of another controller, whose mistakes are none of our business.
pub(super) fn is_foreign(kind: &str, value: &Value, options: &ParseOptions) -> bool {
    let is_off = options.gateway.as_ref().is_some_and(|gateway| !gateway.enable_ingress_controller);
    match kind {
        Ingress::KIND => ingress::class_of(value).map_or(is_off, |class| class != Ingress::CLASS),
        INGRESS_CLASS => value["metadata"]["name"] != Ingress::CLASS,
        _ => false,
    }
}

pub(super) fn parse(key: &ObjectKey, value: &Value, options: &ParseOptions) -> Result<Verdict, Refused> {
    let lacking = options.gateway.as_ref().and_then(|gateway| match key.kind {
        Ingress::KIND | INGRESS_CLASS => (!gateway.enable_ingress_controller).then_some("--enable-ingress-controller"),
        _ => (!gateway.uses_configs()).then_some("--enable-envoy-config"),
    });
    if let Some(option) = lacking {
        return Ok(Verdict::WithoutEffect(Refused::at(
            "",
            format!("{key} has no effect: it needs {option}, and Envoy"),
        )));
    }
    let (spec, remarks) = match key.kind {
        INGRESS_CLASS => (RoutingSpec::Class { is_default: ingress::is_default_class(value) }, Vec::new()),
        Ingress::KIND => ingress::parse(value, key, options)
            .map(|(ingress, remarks)| (RoutingSpec::Ingress(Arc::new(ingress)), remarks))?,
        _ => envoy_config::parse(value, key, options.defaults)
            .map(|(config, remarks)| (RoutingSpec::Config(Arc::new(config)), remarks))?,
    };
    let ObjectKey { kind, namespace, name } = key.clone();
    Ok(Verdict::Taken(Box::new(Object::Routing(RoutingObject { kind, namespace, name, spec })), remarks))
}

#[cfg(test)]
mod tests;

//! Parses the objects of Gateway API. What they mean, and what is wrong with a single rule, is the business of `gateway`.

use gateway::api::{self, CONTROLLER, KINDS, Meta, Route, Spec, kind};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Object, ObjectKey, ParseOptions, Verdict, metadata};
use crate::kinds::is_namespaced;
use crate::{Document, Refused, Remark};

/// The specification has these fields, and they have no effect here.
const WITHOUT_EFFECT: [&str; 4] = ["defaultScope", "options", "sessionPersistence", "useDefaultGateways"];
/// The most that a status names.
const MAX_UNUSED: usize = 5;

#[derive(Deserialize)]
struct WithSpec<T> {
    spec: T,
}

pub(crate) fn is_kind(kind: &str) -> bool {
    kind == kind::CONFIG_MAP || KINDS.iter().any(|(name, ..)| *name == kind)
}

/// Whether it is a ConfigMap that a Gateway or a policy could name.
pub(super) fn has_authorities(value: &Value, options: &ParseOptions) -> bool {
    value["apiVersion"] == "v1"
        && value["kind"] == kind::CONFIG_MAP
        && value["data"]["ca.crt"].is_string()
        && !is_off(options)
}

/// Whether it is for another controller, whose mistakes are none of our business.
pub(super) fn is_foreign(kind: &str, value: &Value, options: &ParseOptions) -> bool {
    match kind {
        kind::CLASS => value["spec"]["controllerName"] != CONTROLLER,
        kind::GATEWAY => is_off(options) && value["spec"]["gatewayClassName"] != api::CLASS,
        kind::PARAMETERS => false,
        _ => is_kind(kind) && is_off(options),
    }
}

pub(super) fn parse(key: &ObjectKey, document: &Document, options: &ParseOptions) -> Result<Verdict, Refused> {
    if is_off(options) {
        return Ok(Verdict::WithoutEffect(Refused::at(
            "",
            format!("{key} has no effect: it needs --enable-gateway-api, and Envoy"),
        )));
    }
    // A misspelt condition would match every request.
    let object = object(key.kind, &document.value, true)?;
    let remark = |path: &String| Remark {
        path: path.clone(),
        rule: "not supported, and has no effect".to_owned(),
        degrades: false,
    };
    let remarks = object.meta.unused.iter().map(remark).collect();
    Ok(Verdict::Taken(Box::new(Object::Gateway(Box::new(object))), remarks))
}

/// Parses an object of an API server, whose definitions may be newer than we are.
///
/// # Errors
/// If a field has a form that no version has had so far.
pub fn gateway_object(kind: &'static str, value: &Value) -> Result<api::Object, Refused> {
    object(kind, value, false)
}

fn object(kind: &'static str, value: &Value, is_strict: bool) -> Result<api::Object, Refused> {
    let ((namespace, name), mut unused) = (metadata::names(value, is_namespaced(kind))?, Vec::new());
    let spec = match kind {
        kind::CLASS => Spec::Class(spec(value, &mut unused)?),
        kind::PARAMETERS if value["spec"].is_null() => Spec::Parameters(Default::default()),
        kind::PARAMETERS => Spec::Parameters(spec(value, &mut unused)?),
        kind::GATEWAY => Spec::Gateway(spec(value, &mut unused)?),
        kind::LISTENER_SET => Spec::ListenerSet(spec(value, &mut unused)?),
        kind::GRANT => Spec::Grant(spec(value, &mut unused)?),
        kind::BACKEND_TLS => Spec::BackendTls(spec(value, &mut unused)?),
        kind::CONFIG_MAP => Spec::Authorities(value["data"]["ca.crt"].as_str().unwrap_or_default().to_owned()),
        _ => Spec::Route(Route::new(kind, spec(value, &mut unused)?)),
    };
    let is_unknown = |path: &&String| !WITHOUT_EFFECT.iter().any(|field| path.rsplit('.').next() == Some(field));
    if let Some(path) = unused.iter().find(is_unknown).filter(|_| is_strict) {
        return Err(Refused::at(
            path,
            format!("the kind {kind} has no such field: check its spelling and its indentation"),
        ));
    }
    unused.truncate(MAX_UNUSED);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (api_version, metadata) = (text(&value["apiVersion"]), &value["metadata"]);
    let (uid, created, generation) =
        (text(&metadata["uid"]), text(&metadata["creationTimestamp"]), metadata["generation"].as_i64().unwrap_or(0));
    Ok(api::Object { meta: Meta { kind, api_version, namespace, name, uid, created, generation, unused }, spec })
}

fn spec<T: DeserializeOwned>(value: &Value, unused: &mut Vec<String>) -> Result<T, Refused> {
    let mut value = serde_json::json!({"spec": value["spec"]});
    remove_nulls(&mut value);
    let read = serde_ignored::deserialize(&value["spec"], |path| unused.push(path_of(&path)));
    // Only that way of reading knows where the mistake is.
    read.or_else(|_| metadata::typed::<WithSpec<T>>(&value).map(|it| it.spec))
}

/// `filters:` with nothing after it means no filters, as in Go.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, inner| !inner.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

fn path_of(path: &serde_ignored::Path<'_>) -> String {
    use serde_ignored::Path;
    match path {
        Path::Root => "spec".to_owned(),
        Path::Seq { parent, index } => format!("{}[{index}]", path_of(parent)),
        Path::Map { parent, key } => format!("{}.{key}", path_of(parent)),
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => path_of(parent),
    }
}

fn is_off(options: &ParseOptions) -> bool {
    options.gateway.as_ref().is_some_and(|gateway| !gateway.api.enable_gateway_api)
}

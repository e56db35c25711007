//! Visits every message of a resource, the inner ones first.
//!
//! On the way fields get their names of the .proto files, and two things go that mean nothing here: Cilium's own filters, whose
//! work the datapath does, and the sources of configuration, which are all the agent.

use prost_reflect::{FieldDescriptor, Kind as Type, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::kind::{decode, message_at};

const REPLACED: [&str; 4] = ["cilium.bpf_metadata", "cilium.network", "cilium.l7policy", "cilium.tls_wrapper"];
/// Envoy refuses deeper messages, and the walk must not run out of stack.
const MAX_DEPTH: usize = 64;

pub type Fields = Map<String, Value>;

/// What is wrong with a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    /// Such as `.filter_chains[0].name`; empty for the whole.
    pub path: String,
    pub rule: String,
}

/// Gets the name of a message without its package, such as `WeightedCluster.ClusterWeight`, its package, and its fields.
type Visit<'a> = dyn FnMut(&str, &str, &mut Fields) -> Result<(), String> + 'a;

/// Walks a resource with an `@type`.
///
/// # Errors
/// For a type or field that is unknown, and with what `visit` returns.
pub fn walk(resource: &mut Value, visit: &mut Visit<'_>) -> Result<(), Invalid> {
    any(resource, 0, visit)
}

/// The field by which a message names a cluster.
pub fn cluster_field(message: &str) -> Option<&'static str> {
    match message {
        "RouteAction" | "RouteAction.RequestMirrorPolicy" | "TcpProxy" | "HttpUri" => Some("cluster"),
        "WeightedCluster.ClusterWeight" | "TcpProxy.WeightedCluster.ClusterWeight" => Some("name"),
        "GrpcService.EnvoyGrpc" => Some("cluster_name"),
        _ => None,
    }
}

fn any(value: &mut Value, depth: usize, visit: &mut Visit<'_>) -> Result<(), Invalid> {
    let Some(url) = value["@type"].as_str() else { return Err(Invalid::new("@type is required")) };
    // Other types, such as TypedStruct, could hide any of Envoy's.
    let is_envoys = |it: &MessageDescriptor| it.package_name().starts_with("envoy.") || it.name() == "StringValue";
    let Some(named) = message_at(url).filter(is_envoys) else {
        return Err(Invalid::new(match url.contains("/cilium.") {
            true => format!("{url} is only in Cilium's build of Envoy: remove it"),
            false => format!("{url:?} is not supported: docs/ingress.md lists the extensions that are"),
        }));
    };
    message(&named, value, depth, visit)
}

fn message(kind: &MessageDescriptor, value: &mut Value, depth: usize, visit: &mut Visit<'_>) -> Result<(), Invalid> {
    match kind.full_name() {
        _ if depth > MAX_DEPTH => return Err(Invalid::new(format!("more than {MAX_DEPTH} messages are nested"))),
        "google.protobuf.Any" => return any(value, depth + 1, visit),
        "envoy.config.core.v3.ConfigSource" => *value = json!({}),
        "google.protobuf.Duration" => return decode(kind.clone(), value).map(drop),
        _ if kind.package_name() == "google.protobuf" => return Ok(()),
        _ => {}
    }
    let Value::Object(fields) = value else {
        return Err(Invalid::new(format!("expected the fields of a {}", kind.name())));
    };
    for (key, mut inner) in std::mem::take(fields).into_iter().filter(|(_, inner)| !inner.is_null()) {
        if key == "@type" {
            fields.insert(key, inner);
            continue;
        }
        let within = |invalid: Invalid| invalid.within(&format!(".{key}"));
        let Some(known) = kind.get_field_by_name(&key).or_else(|| kind.get_field_by_json_name(&key)) else {
            return Err(within(Invalid::new(format!("Envoy's {} has no such field", kind.name()))));
        };
        if is_replaced(&inner) {
            continue;
        }
        field(&known, &mut inner, depth + 1, visit).map_err(within)?;
        if fields.insert(known.name().to_owned(), inner).is_some() {
            return Err(within(Invalid::new("it is there in both spellings: remove one")));
        }
    }
    let package = kind.package_name();
    visit(&kind.full_name()[package.len() + 1..], package, fields).map_err(Invalid::new)
}

fn field(field: &FieldDescriptor, value: &mut Value, depth: usize, visit: &mut Visit<'_>) -> Result<(), Invalid> {
    let Type::Message(kind) = field.kind() else { return Ok(()) };
    match value {
        Value::Object(entries) if field.is_map() => {
            let Type::Message(kind) = kind.map_entry_value_field().kind() else { return Ok(()) };
            entries.iter_mut().try_for_each(|(key, entry)| {
                message(&kind, entry, depth, visit).map_err(|invalid| invalid.within(&format!("[{key:?}]")))
            })
        }
        Value::Array(items) if field.is_list() => {
            for (index, item) in items.iter_mut().enumerate().filter(|(_, item)| !is_replaced(item)) {
                message(&kind, item, depth, visit).map_err(|invalid| invalid.within(&format!("[{index}]")))?;
            }
            items.retain(|item| !is_replaced(item));
            Ok(())
        }
        _ if field.is_list() => Err(Invalid::new("expected a list")),
        _ if field.is_map() => Err(Invalid::new("expected an object")),
        _ => message(&kind, value, depth, visit),
    }
}

fn is_replaced(extension: &Value) -> bool {
    extension["name"].as_str().is_some_and(|name| REPLACED.contains(&name))
}

impl Invalid {
    pub(crate) fn new(rule: impl Into<String>) -> Self {
        Self { path: String::new(), rule: rule.into() }
    }

    pub(crate) fn within(self, outer: &str) -> Self {
        Self { path: format!("{outer}{}", self.path), ..self }
    }
}

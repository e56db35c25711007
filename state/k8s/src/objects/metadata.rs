//! Parses the metadata that all objects have.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use model::Label;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;

use crate::spelling::unknown;
use crate::{Refused, Remark};

/// Maximum length of a DNS subdomain name in Kubernetes.
const MAX_NAME: usize = 253;

/// An object of which only the metadata is used. The rest is not parsed, so it cannot make the object invalid.
#[derive(Deserialize)]
pub(super) struct OnlyMetadata {
    #[serde(default)]
    pub(super) metadata: ObjectMeta,
}

/// Returns namespace and name. The namespace is `default` if missing, and empty for kinds without one.
pub(super) fn names(value: &Value, namespaced: bool) -> Result<(Arc<str>, Arc<str>), Refused> {
    let name = name_at(value, "name")?.ok_or_else(|| Refused::at("metadata.name", "required"))?;
    let namespace = match (namespaced, name_at(value, "namespace")?) {
        (false, _) => "",
        (true, None) => "default",
        (true, Some(namespace)) => namespace,
    };
    Ok((namespace.into(), name.into()))
}

fn name_at<'a>(value: &'a Value, field: &str) -> Result<Option<&'a str>, Refused> {
    let refused = |rule| Err(Refused::at(format!("metadata.{field}"), rule));
    let name = match value.get("metadata").and_then(|metadata| metadata.get(field)) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(name)) => name,
        Some(other) => return refused(format!("{other} is not text: put it in quotes")),
    };
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    let edges = !name.starts_with(['-', '.']) && !name.ends_with(['-', '.']);
    if name.is_empty() || name.len() > MAX_NAME || !name.chars().all(allowed) || !edges {
        return refused(format!(
            "{name:?} is not a name: up to {MAX_NAME} of a-z, 0-9, - and ., a letter or digit at both ends"
        ));
    }
    Ok(Some(name))
}

/// Checks that the labels can be part of an identity.
pub(super) fn labels(labels: Option<BTreeMap<String, String>>) -> Result<BTreeMap<String, String>, Refused> {
    let labels = labels.unwrap_or_default();
    for (key, value) in &labels {
        let refused = |error: model::InvalidLabel| Refused::at(format!("metadata.labels[{key:?}]"), error.to_string());
        Label::k8s(key, value).map_err(refused)?;
    }
    Ok(labels)
}

/// Finds unknown fields in `metadata` and at the top level.
pub(super) fn misspelt<T: DeserializeOwned>(value: &Value) -> Vec<Remark> {
    let mut remarks = unknown::<T>(value, "");
    remarks.extend(unknown::<ObjectMeta>(&value["metadata"], "metadata"));
    remarks
}

/// Deserializes a document into a type.
pub(super) fn typed<T: DeserializeOwned>(value: &Value) -> Result<T, Refused> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let mut path = String::new();
        for segment in error.path() {
            match segment {
                Segment::Seq { index } => path += &format!("[{index}]"),
                Segment::Map { key } if key.contains(['.', '/']) => path += &format!("[{key:?}]"),
                Segment::Map { key } if path.is_empty() => path += key,
                Segment::Map { key } => path += &format!(".{key}"),
                _ => {}
            }
        }
        Refused { path, rule: in_words(&error.inner().to_string()) }
    })
}

/// Rewrites `serde`'s messages about types, and adds what to write.
fn in_words(error: &str) -> String {
    let parts = error.strip_prefix("invalid type: ").and_then(|rest| rest.split_once(", expected "));
    let Some((found, expected)) = parts else { return error.to_owned() };
    let is_number = ["i8", "i16", "i32", "i64", "u8", "u16", "u32", "u64", "f64"]
        .contains(&expected.trim_start_matches("a nonzero "));
    let unquoted = found.strip_prefix("string ");
    match unquoted {
        Some(text) if is_number && text.trim_matches('"').parse::<f64>().is_ok() => {
            format!("{text} is text, and this is a number: write it without quotes")
        }
        _ if is_number => format!("{found} is not a number"),
        None if ["a string", "string"].contains(&expected) && !["map", "sequence"].contains(&found) => {
            format!("{found} is not text: put it in quotes")
        }
        _ => format!("expected {expected}, found {found}"),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Service;
    use serde_json::json;

    use super::*;

    #[test]
    fn types_are_explained_by_what_to_write() {
        fn check(value: Value, expected: &str) {
            let error = typed::<Service>(&value).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
        check(
            json!({"spec": {"ports": [{"port": "80"}]}}),
            "spec.ports[0].port: \"80\" is text, and this is a number: write",
        );
        check(json!({"spec": {"ports": [{"port": "http"}]}}), "spec.ports[0].port: string \"http\" is not a number");
        check(
            json!({"metadata": {"labels": {"a.b/c": 1}}}),
            "metadata.labels[\"a.b/c\"]: integer `1` is not text: put it in",
        );
        check(json!({"spec": {"selector": "app=web"}}), "spec.selector: ");
    }

    #[test]
    fn names_are_kubernetes_names() {
        let name = |name: Value| names(&json!({"metadata": {"name": name}}), true).map_err(|error| error.to_string());
        assert_eq!(name(json!("cart-1")).unwrap(), ("default".into(), "cart-1".into()));
        for (bad, part) in [(json!("Cart"), "is not a name"), (json!(null), "required"), (json!(7), "quotes")] {
            assert!(name(bad).unwrap_err().contains(part));
        }
    }
}

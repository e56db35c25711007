//! Prepares configuration files for an archive: parses them, and writes only what is known to be harmless. A file that
//! cannot be parsed is left out.

use std::path::Path;

use model::Prefix;
use serde_json::{Map, Value};

use super::redact::{GONE, is_secret};

/// How the agent uses a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A manifest in `--k8s-manifests`.
    Manifest,
    /// A client configuration for a store, from `--clustermesh-config` or `etcd.config`.
    Client,
    /// A file of `--config-dir`: the name is an option, the content its value.
    Option,
    /// A file that the user added.
    Other,
}

/// Fields of a client configuration that may be shown. The password may not.
const CLIENT: [&str; 9] = [
    "endpoints",
    "trusted-ca-file",
    "ca-file",
    "cert-file",
    "key-file",
    "username",
    "insecure-transport",
    "insecure-skip-tls-verify",
    "cilium-host-aliases",
];

/// A larger file is taken for a log, and parsed as YAML only if its name says so.
const LARGEST: usize = 1 << 20;

/// The parts of a file that may be shown. Secrets that it contains are added to `secrets`.
pub(super) fn shown(kind: Kind, path: &Path, text: &str, secrets: &mut dyn FnMut(&str)) -> String {
    let understood = match kind {
        Kind::Manifest => manifests(path, text),
        Kind::Client => client(text, secrets).or_else(|| ranges(text)),
        Kind::Option => is_option(path).then(|| text.to_owned()),
        Kind::Other => other(path, text, secrets),
    };
    understood.unwrap_or_else(|| format!("{} bytes that are not understood are left out\n", text.len()))
}

fn manifests(path: &Path, text: &str) -> Option<String> {
    let found = k8s::excerpt(&path.to_string_lossy(), text)?;
    let mut shown = match found.left_out {
        0 => String::new(),
        count => format!("# left out, because the agent does not use it: {count} of the documents\n"),
    };
    for object in &found.objects {
        shown = shown + "---\n" + &runtime::yaml::to_string(object).ok()?;
    }
    Some(shown)
}

fn client(text: &str, secrets: &mut dyn FnMut(&str)) -> Option<String> {
    let Value::Object(fields) = runtime::yaml::from_str::<Value>(text).ok()? else { return None };
    fields.get("endpoints")?;
    let mut shown = Map::new();
    for (name, value) in fields {
        if CLIENT.contains(&name.as_str()) {
            shown.insert(name, clean(value, secrets));
        } else {
            learn(&value, secrets);
            // In unknown fields even the name may be a secret.
            if name == "password" {
                shown.insert(name, GONE.into());
            }
        }
    }
    runtime::yaml::to_string(&Value::Object(shown)).ok()
}

/// The file next to a client configuration that assigns address ranges to the cluster.
fn ranges(text: &str) -> Option<String> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    let ranges = lines.filter(|line| !line.is_empty()).map(|line| line.parse::<Prefix>().ok());
    let ranges = ranges.collect::<Option<Vec<_>>>().filter(|ranges| !ranges.is_empty())?;
    Some(ranges.iter().map(|range| format!("{range}\n")).collect())
}

/// The same directory may have options of other programs.
fn is_option(path: &Path) -> bool {
    let command = <agent::Args as clap::Args>::augment_args(clap::Command::new("agent"));
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| command.get_arguments().any(|option| option.get_long() == Some(name)))
}

fn other(path: &Path, text: &str, secrets: &mut dyn FnMut(&str)) -> Option<String> {
    let says = path.extension().is_some_and(|end| ["yaml", "yml", "json"].iter().any(|known| end == *known));
    let documents: Option<Vec<Value>> =
        if says || text.len() <= LARGEST { runtime::yaml::from_multiple(text).ok() } else { None };
    let is_structure = |value: &Value| value.is_object() || value.is_array();
    match documents {
        Some(documents) if documents.iter().any(|document| document.get("kind").is_some()) => manifests(path, text),
        Some(documents) if !documents.is_empty() && documents.iter().all(is_structure) => {
            let documents = documents.into_iter().map(|document| runtime::yaml::to_string(&clean(document, secrets)));
            Some(documents.collect::<Result<Vec<_>, _>>().ok()?.join("---\n"))
        }
        _ if says => None,
        // A log or other text is searched line by line.
        _ => Some(text.to_owned()),
    }
}

/// Removes secrets from a value by the names of its fields, also in strings that are YAML or JSON themselves.
fn clean(value: Value, secrets: &mut dyn FnMut(&str)) -> Value {
    match value {
        Value::Object(fields) => {
            // The format of environment variables: {name: PASSWORD, value: x}.
            let named = fields.get("name").and_then(Value::as_str).is_some_and(is_secret);
            let field = |(name, value): (String, Value)| {
                if is_secret(&name) || (named && name == "value") {
                    let harmless = value.is_boolean() || value.is_null();
                    learn(&value, secrets);
                    return (name, if harmless { value } else { GONE.into() });
                }
                (name, clean(value, secrets))
            };
            Value::Object(fields.into_iter().map(field).collect())
        }
        Value::Array(values) => Value::Array(values.into_iter().map(|value| clean(value, secrets)).collect()),
        Value::String(text) if text.contains(['\n', '{', '[']) => match runtime::yaml::from_str::<Value>(&text) {
            Ok(inner) if inner.is_object() || inner.is_array() => {
                runtime::yaml::to_string(&clean(inner, secrets)).unwrap_or_else(|_| GONE.to_owned()).into()
            }
            _ => runtime::replace_passwords(&text, GONE, secrets).into(),
        },
        Value::String(text) => runtime::replace_passwords(&text, GONE, secrets).into(),
        value => value,
    }
}

/// Calls back for each line of each string in the value: the same text may appear elsewhere without its line breaks.
fn learn(value: &Value, secrets: &mut dyn FnMut(&str)) {
    match value {
        Value::Object(fields) => fields.values().for_each(|value| learn(value, secrets)),
        Value::Array(values) => values.iter().for_each(|value| learn(value, secrets)),
        Value::String(text) => text.lines().map(str::trim).for_each(secrets),
        _ => {}
    }
}

#[cfg(test)]
mod tests;

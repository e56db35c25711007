//! Events, which `kubectl describe` shows below an object.

use std::time::SystemTime;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::row::{Action, Write};
use crate::timestamp;

/// Kubernetes' limit for the text of an Event, in bytes.
const MAX_MESSAGE: usize = 1024;

/// The object that an Event is about.
#[derive(Debug, Clone, Copy)]
pub struct ObjectRef<'a> {
    /// Its API version.
    pub api_version: &'a str,
    /// Its kind.
    pub kind: &'a str,
    /// Its namespace; empty for kinds without one.
    pub namespace: &'a str,
    /// Its name.
    pub name: &'a str,
    /// Its UID.
    pub uid: &'a str,
}

impl<'a> From<&'a Value> for ObjectRef<'a> {
    fn from(object: &'a Value) -> Self {
        let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        Self {
            api_version: text("/apiVersion"),
            kind: text("/kind"),
            namespace: text("/metadata/namespace"),
            name: text("/metadata/name"),
            uid: text("/metadata/uid"),
        }
    }
}

/// A warning about an object. Its name follows from the object and the text, so a restarted process adds no second one.
pub fn warning(about: ObjectRef<'_>, reason: &str, message: &str, now: SystemTime) -> Write {
    let ObjectRef { api_version, kind, namespace, name, uid } = about;
    let hash = Sha256::digest(format!("{uid}\n{reason}\n{message}"));
    let event = format!("causeway.{}", data_encoding::HEXLOWER.encode(&hash[..12]));
    let now = timestamp::seconds(now);
    let body = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": event},
        "involvedObject": {"apiVersion": api_version, "kind": kind, "namespace": namespace, "name": name, "uid": uid},
        "type": "Warning", "reason": reason, "message": message[..message.floor_char_boundary(MAX_MESSAGE)],
        "source": {"component": "causeway"}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    });
    let namespace = if namespace.is_empty() { "default" } else { namespace };
    Write { path: format!("/api/v1/namespaces/{namespace}/events/{event}").into(), action: Action::Create, body }
}

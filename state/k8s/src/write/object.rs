//! The writes that turn an object, as it was observed, into the wanted one.

use std::time::SystemTime;

use serde_json::{Value, json};

use super::event::ObjectRef;
use super::row::{Action, Write};
use crate::timestamp;

/// A condition in the status of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// Its type.
    pub kind: &'static str,
    /// Its status.
    pub holds: bool,
    /// A word for programs.
    pub reason: &'static str,
    /// A sentence for people.
    pub message: String,
}

/// Creates or replaces an object of a namespace; `None` if it is as wanted. A changed object is built from a copy of
/// the observed one, so that the write fails if somebody has changed it meanwhile.
pub fn update(observed: Option<&Value>, wanted: Value) -> Option<Write> {
    let action = if observed.is_some() { Action::Replace } else { Action::Create };
    (observed != Some(&wanted)).then(|| Write { path: path(&wanted).into(), action, body: wanted })
}

/// Replaces the status of an object; `None` if it is as wanted.
pub fn update_status(observed: &Value, status: Value) -> Option<Write> {
    (observed["status"] != status).then(|| {
        let mut body = observed.clone();
        body["status"] = status;
        Write { path: format!("{}/status", path(observed)).into(), action: Action::Replace, body }
    })
}

/// Deletes this object, but not a later one of the same name.
pub fn delete(observed: &Value) -> Write {
    let body = json!({"preconditions": {"uid": observed["metadata"]["uid"]}});
    Write { path: path(observed).into(), action: Action::Delete, body }
}

/// The `ownerReferences` of what Kubernetes shall delete with this object.
pub fn owned_by(owner: &Value) -> Value {
    let ObjectRef { api_version, kind, name, uid, .. } = owner.into();
    json!([{"apiVersion": api_version, "kind": kind, "name": name, "uid": uid, "controller": true}])
}

/// The status of an object with these conditions. Others stay, and so does the time of one whose status stays.
pub fn with_conditions(object: &Value, conditions: &[Condition], now: SystemTime) -> Value {
    let mut all = object["status"]["conditions"].as_array().cloned().unwrap_or_default();
    for Condition { kind, holds, reason, message } in conditions {
        let mut new = json!({
            "type": kind, "status": if *holds { "True" } else { "False" }, "reason": reason, "message": message,
            "observedGeneration": object["metadata"]["generation"],
        });
        set_time(&mut new, &object["status"]["conditions"], now);
        match all.iter_mut().find(|old| old["type"] == *kind) {
            Some(old) => *old = new,
            None => all.push(new),
        }
    }
    let mut status = object["status"].clone();
    status["conditions"] = all.into();
    status
}

/// Gives a condition the time of the one of its type among `earlier`, if its status is the same.
pub fn set_time(condition: &mut Value, earlier: &Value, now: SystemTime) {
    let is_same = |old: &&Value| old["type"] == condition["type"] && old["status"] == condition["status"];
    let time = earlier.as_array().into_iter().flatten().find(is_same).map(|old| old["lastTransitionTime"].clone());
    condition["lastTransitionTime"] = time.unwrap_or_else(|| timestamp::seconds(now).into());
}

/// Sets a field, or removes it if the value is empty, as the API server does.
pub fn set_field(object: &mut Value, field: &str, value: Value) {
    if value.is_null() || [json!(""), json!([]), json!({})].contains(&value) {
        object.as_object_mut().map(|fields| fields.remove(field));
    } else {
        object[field] = value;
    }
}

/// Where the API server has an object.
pub fn path(object: &Value) -> String {
    let ObjectRef { api_version, kind, namespace, name, .. } = object.into();
    let root = if api_version.contains('/') { "apis" } else { "api" };
    let namespace = if namespace.is_empty() { String::new() } else { format!("namespaces/{namespace}/") };
    let plural = match kind.strip_suffix("Policy") {
        Some(stem) => format!("{stem}Policies"),
        None => format!("{kind}{}", if kind.ends_with('s') { "es" } else { "s" }),
    };
    format!("/{root}/{api_version}/{namespace}{}/{name}", plural.to_lowercase())
}

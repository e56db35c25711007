//! Merges our part of the status of Gateway API's objects with what is there.

use std::time::SystemTime;

use gateway::api::{CONTROLLER, Status};
use k8s::Observed;
use k8s::write::{Write, object};
use serde_json::Value;
use statedb::Snapshot;

/// Lists whose entries several controllers write: with the field that names an entry, and the most that it may have.
const SHARED: [(&str, &str, usize); 2] = [("parents", "parentRef", 32), ("ancestors", "ancestorRef", 16)];

pub(super) fn writes(all: Vec<Status>, there: &Snapshot<Observed>, now: SystemTime) -> impl Iterator<Item = Write> {
    all.into_iter().filter_map(move |Status { kind, namespace, name, value }| {
        let name = if namespace.is_empty() { name } else { format!("{namespace}/{name}").into() };
        let observed = &there.get(&(kind, name))?.object;
        object::update_status(observed, merge(value, &observed["status"], now)?)
    })
}

/// `None` if the object is, and was, only for other controllers.
fn merge(mut own: Value, old: &Value, now: SystemTime) -> Option<Value> {
    add_times(&mut own, old, now);
    for listener in own.get_mut("listeners").and_then(Value::as_array_mut).into_iter().flatten() {
        let earlier = items(&old["listeners"]).find(|it| it["name"] == listener["name"]);
        add_times(listener, earlier.unwrap_or(&Value::Null), now);
    }
    for (list, key, max) in SHARED {
        let Some(Value::Array(entries)) = own.get_mut(list) else { continue };
        let is_ours = |entry: &Value| entry["controllerName"] == CONTROLLER;
        if entries.is_empty() && !items(&old[list]).any(is_ours) {
            return None;
        }
        // Entries keep their places, or two controllers would sort them in turn for ever.
        let mut new = std::mem::take(entries);
        for earlier in items(&old[list]) {
            if !is_ours(earlier) {
                entries.push(earlier.clone());
            } else if let Some(mut entry) = new.extract_if(.., |it| it[key] == earlier[key]).next() {
                add_times(&mut entry, earlier, now);
                entries.push(entry);
            }
        }
        new.iter_mut().for_each(|entry| add_times(entry, &Value::Null, now));
        entries.extend(new);
        entries.truncate(max);
    }
    Some(own)
}

/// Conditions of others stay. Their types have a domain.
fn add_times(own: &mut Value, old: &Value, now: SystemTime) {
    if let Some(Value::Array(conditions)) = own.get_mut("conditions") {
        conditions.iter_mut().for_each(|it| object::set_time(it, &old["conditions"], now));
        conditions.extend(
            items(&old["conditions"]).filter(|it| it["type"].as_str().is_some_and(|it| it.contains('/'))).cloned(),
        );
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

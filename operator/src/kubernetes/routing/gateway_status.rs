//! Merges our part of the status of Gateway API's objects with what is there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use gateway::api::{CONTROLLER, Status};
use k8s::Observed;
use k8s::write::{Write, object};
use serde_json::Value;
use statedb::{Snapshot, Writer};

/// Lists whose entries several controllers write: with the field that names an entry, and the most that it may have.
const SHARED: [(&str, &str, usize); 2] = [("parents", "parentRef", 32), ("ancestors", "ancestorRef", 16)];

/// A status, the `resourceVersion` of the object with which it has been compared, and the path of the write that was due then.
type Compared = (Value, Value, Option<Arc<str>>);

#[derive(Default)]
pub(super) struct Statuses(BTreeMap<(&'static str, Arc<str>), Compared>);

impl Statuses {
    pub(super) fn replace(&mut self, all: Vec<Status>) {
        let mut before = std::mem::take(&mut self.0);
        for Status { kind, namespace, name, value } in all {
            let key = (kind, if namespace.is_empty() { name } else { format!("{namespace}/{name}").into() });
            let same = before.remove(&key).filter(|(known, ..)| *known == value);
            self.0.insert(key, same.unwrap_or((value, Value::Null, None)));
        }
    }

    pub(super) fn write(&mut self, there: &Snapshot<Observed>, now: SystemTime, writes: &Writer<Write>) {
        writes.write(|txn| {
            let mut paths = BTreeSet::new();
            for (key, (own, version, due)) in &mut self.0 {
                let Some(observed) = there.get(key).map(|row| &row.object) else { continue };
                if *version != observed["metadata"]["resourceVersion"] {
                    *version = observed["metadata"]["resourceVersion"].clone();
                    let write =
                        merge(own.clone(), &observed["status"], now).and_then(|it| object::update_status(observed, it));
                    *due = write.as_ref().map(|write| Arc::clone(&write.path));
                    write.into_iter().for_each(|write| _ = txn.upsert(write));
                }
                paths.extend(due.clone());
            }
            txn.retain(|write| paths.contains(&write.path));
        });
    }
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

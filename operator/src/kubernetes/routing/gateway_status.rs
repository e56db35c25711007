//! Merges our part of the status of Gateway API's objects with what is there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use gateway::api::{CONTROLLER, Status};
use k8s::Observed;
use k8s::write::{Write, object};
use serde_json::Value;
use statedb::{Reader, Row, Writer};
use tokio::sync::mpsc;

/// Lists whose entries several controllers write: with the field that names an entry, and the most that it may have.
const SHARED: [(&str, &str, usize); 2] = [("parents", "parentRef", 32), ("ancestors", "ancestorRef", 16)];

/// Keeps the writes that are due, for the statuses of the last plan. It looks only at objects for which either side has changed.
pub(super) async fn follow(observed: Reader<Observed>, mut plans: mpsc::Receiver<Vec<Status>>, writes: Writer<Write>) {
    let (mut observed, mut wanted) = (observed.changes(), BTreeMap::new());
    loop {
        let mut touched = BTreeSet::new();
        tokio::select! {
            Some(all) = plans.recv() => {
                let before = std::mem::replace(&mut wanted, all.into_iter().map(with_key).collect());
                touched.extend(before.keys().chain(wanted.keys()).filter(|key| before.get(key) != wanted.get(key)).cloned());
            }
            () = observed.wait() => {}
        }
        let (changes, there) = observed.drain_with_snapshot();
        touched.extend(changes.iter().map(|change| change.row().key()));
        let path = |row: &Observed| format!("{}/status", object::path(&row.object)).into();
        writes.write(|txn| {
            changes.iter().for_each(|change| _ = txn.delete(&path(change.row())));
            for row in touched.iter().filter_map(|key| there.get(key)) {
                let status =
                    wanted.get(&row.key()).and_then(|own| merge(own.clone(), &row.object["status"], runtime::wall()));
                match status.and_then(|status| object::update_status(&row.object, status)) {
                    Some(write) => drop(txn.upsert(write)),
                    None => drop(txn.delete(&path(row))),
                }
            }
        });
    }
}

fn with_key(Status { kind, namespace, name, value }: Status) -> (<Observed as Row>::Key, Value) {
    ((kind, if namespace.is_empty() { name } else { format!("{namespace}/{name}").into() }), value)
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

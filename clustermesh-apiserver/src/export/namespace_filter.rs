//! Keeps the addresses and identities of namespaces that are not global from other clusters.
//!
//! The operator says which are global. If its key is lost, the last value stays in force.

use std::sync::Arc;

use kvstore::{Client, Event, Following};
use model::{ClusterName, GlobalNamespaces};
use statedb::{Change, Initializer, Reader, Writer};
use tables::{Alarm, Export};
use wire::Source;

const ALARM: &str = "source/global-namespaces";
const OVERRULED: &str = "source/default-global-namespace";
const IS_OVERRULED: &str = "namespaces without an annotation ARE exported, because the operator decides that: give it \
                            --clustermesh-default-global-namespace=false, too";

pub(super) struct Filter {
    pub(super) store: Arc<Client>,
    pub(super) cluster: ClusterName,
    /// It holds as long as the operator has said nothing, as Cilium's and that of 0.3.0 never do.
    pub(super) global: GlobalNamespaces,
    /// The addresses and identities of all namespaces.
    pub(super) copies: Reader<Export>,
    pub(super) exports: Writer<Export>,
    pub(super) initializer: Initializer<Export>,
    pub(super) alarms: Writer<Alarm>,
}

impl Filter {
    /// Runs until dropped.
    pub(super) async fn run(self) {
        let Self { store, cluster, mut global, copies, exports, initializer, alarms } = self;
        let mut following = Following::key(store, wire::own::global_namespaces_key(&cluster));
        let asks_for_privacy = !global.by_default;
        let mut initializer = Some(initializer);
        let mut is_listed = false;
        while !is_listed {
            let events = following.next().await;
            is_listed = events.iter().any(|event| matches!(event, Event::ListDone));
            update(&mut global, events, &alarms);
        }
        let mut changes = copies.changes();
        loop {
            if asks_for_privacy && global.by_default {
                alarms.upsert(Alarm::new(OVERRULED, IS_OVERRULED));
            } else {
                alarms.delete(&OVERRULED.into());
            }
            let (changed, all) = changes.drain_with_snapshot();
            exports.write(|txn| {
                for change in changed {
                    match change {
                        Change::Upsert(row) if is_shown(&row, &global) => drop(txn.upsert(Export::clone(&row))),
                        change => drop(txn.delete(&change.row().key)),
                    }
                }
            });
            if let Some(initializer) = initializer.take_if(|_| all.is_initialised()) {
                initializer.done();
            }
            tokio::select! {
                () = changes.wait() => {}
                events = following.next() => {
                    if update(&mut global, events, &alarms) {
                        judge_again(all.iter().map(|row| &**row), &global, &exports);
                    }
                }
            }
        }
    }
}

/// Returns whether it has changed.
fn update(global: &mut GlobalNamespaces, events: Vec<Event>, alarms: &Writer<Alarm>) -> bool {
    let before = global.clone();
    for event in events {
        let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
        match String::from_utf8_lossy(&kv.value).parse() {
            Ok(said) => {
                *global = said;
                alarms.delete(&ALARM.into());
            }
            Err(error) => drop(alarms.upsert(Alarm::new(ALARM, format!("{error}: restart the operator")))),
        }
    }
    *global != before
}

fn judge_again<'a>(copies: impl Iterator<Item = &'a Export>, global: &GlobalNamespaces, exports: &Writer<Export>) {
    exports.write(|txn| {
        for row in copies {
            if is_shown(row, global) {
                txn.upsert(row.clone());
            } else {
                txn.delete(&row.key);
            }
        }
    });
}

fn is_shown(row: &Export, global: &GlobalNamespaces) -> bool {
    global.has_all() || namespace_of(row).is_none_or(|namespace| global.has(&namespace))
}

/// `None` for what belongs to the whole cluster, such as the address of a health endpoint.
fn namespace_of(Export { key, value, .. }: &Export) -> Option<String> {
    if let Some(name) = key.strip_prefix(&wire::ip::prefix(Source::State)) {
        return wire::ip::decode(key, name, value).ok()?.texts.namespace().map(str::to_owned);
    }
    let name = key.strip_prefix(&wire::identity::id_prefix(Source::State))?;
    wire::identity::decode(key, name, value).ok()?.1.namespace().map(str::to_owned)
}

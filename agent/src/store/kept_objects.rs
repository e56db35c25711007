//! Tells the other hosts of applied objects that only this one has, and raises an alarm for those that only others have.
//!
//! After the loss of a store, a host without a copy cannot know that a policy is missing. It does not take the objects from its
//! peers, because no host may decide what is in force on another.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvstore::{Backend, Event, Following};
use model::{ClusterName, NodeName};
use statedb::{Reader, Writer};
use tables::{Alarm, AppliedObject, AppliedValue, Export, KeptObject};
use wire::own::{self, Kept};

const ALARM: &str = "k8s/applied-elsewhere";

pub(super) struct Inputs {
    pub(super) store: Arc<dyn Backend>,
    pub(super) cluster: ClusterName,
    pub(super) node: NodeName,
    pub(super) applied: Reader<AppliedObject>,
    pub(super) kept: Reader<KeptObject>,
    pub(super) exports: Writer<Export>,
    pub(super) alarms: Writer<Alarm>,
}

/// The objects that each host keeps.
type Reports = BTreeMap<NodeName, Vec<Kept>>;

/// Runs until the future is dropped.
pub(super) async fn run(inputs: Inputs) {
    let prefix = own::kept_objects_prefix(&inputs.cluster);
    let mut following = Following::new(Arc::clone(&inputs.store), prefix.clone());
    let (mut applied, mut kept) = (inputs.applied.watch(), inputs.kept.watch());
    let mut reports = Reports::new();
    tables::own_store_listed(&inputs.applied).await;
    loop {
        inputs.publish(reports.get(&inputs.node).is_some_and(|names| !names.is_empty()));
        inputs.compare(&reports);
        tokio::select! {
            events = following.next() => {
                for event in events {
                    if matches!(event, Event::Relisted { unproven: 1.. }) {
                        // Hosts that still keep objects write their keys again.
                        following.accept_absence();
                    }
                    note(&mut reports, &prefix, event);
                }
            }
            () = applied.changed() => {}
            () = kept.changed() => {}
        }
    }
}

fn note(reports: &mut Reports, prefix: &str, event: Event) {
    let node = |key: &[u8]| NodeName::try_new(wire::key::name_after(prefix, key)?).ok();
    match event {
        Event::Created(kv) | Event::Modified(kv) => {
            reports.extend(node(&kv.key).map(|node| (node, own::decode_kept_objects(&kv.value))));
        }
        Event::Deleted { key, .. } => {
            if let Some(node) = node(&key) {
                reports.remove(&node);
            }
        }
        _ => {}
    }
}

// === impl Inputs ===

impl Inputs {
    fn publish(&self, store_has_names: bool) {
        let key: Arc<str> = own::kept_objects_key(&self.cluster, &self.node).into();
        let kept = self.kept.snapshot();
        if kept.is_empty() && !store_has_names {
            self.exports.delete(&key);
            return;
        }
        // An empty value replaces what an earlier run has left under the lease that this one has inherited.
        let objects = kept
            .iter()
            .map(|object| Kept { name: Arc::clone(&object.name), preceding_delete: object.preceding_delete });
        let value = own::encode_kept_objects(objects).into();
        self.exports.upsert(Export { key, value, leased: true });
    }

    fn compare(&self, reports: &Reports) {
        let (applied, kept) = (self.applied.snapshot(), self.kept.snapshot());
        let is_lacking = |object: &Kept| {
            applied.get(&object.name).is_none_or(
                |row| matches!(row.value, AppliedValue::Deleted { unix_secs } if object.outlives(unix_secs)),
            )
        };
        let is_unknown = |object: &&Kept| is_lacking(object) && kept.get(&object.name).is_none();
        let mut others = reports.iter().filter(|(node, _)| **node != self.node);
        match others.find_map(|(node, objects)| Some((node, objects.iter().find(is_unknown)?))) {
            Some((node, Kept { name, .. })) => {
                let message = format!("not in force here: {}", k8s::only_on_host(node.as_str(), name));
                self.alarms.upsert(Alarm::new(ALARM, message));
            }
            None => drop(self.alarms.delete(&ALARM.into())),
        }
    }
}

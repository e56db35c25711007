//! The alarms about one mirrored cluster.

use std::sync::Arc;

use model::ClusterName;
use statedb::Writer;
use tables::Alarm;

use super::Core;
use super::follow::Follow;

/// What follows `kvstoremesh/CLUSTER` in their names.
const NAMES: [&str; 3] = ["", "/store-unknown", "/refused"];

pub(super) struct Alarms {
    cluster: ClusterName,
    table: Writer<Alarm>,
    /// Their messages, in the order of [`NAMES`].
    shown: [Option<String>; NAMES.len()],
}

// === impl Alarms ===

impl Alarms {
    pub(super) fn new(cluster: ClusterName, table: Writer<Alarm>) -> Self {
        Self { cluster, table, shown: Default::default() }
    }

    /// Raises and clears them by the state of the mirror.
    pub(super) fn update(&mut self, follows: &[Follow], core: Option<&Core>) {
        let cluster = &self.cluster;
        let frozen = follows.iter().find_map(|it| Some(reflector::frozen(cluster, &it.source, it.violation?)));
        let unproven: usize = follows.iter().filter_map(|follow| follow.doubt.unproven()).sum();
        let missing = Some(unproven + core.map_or(0, Core::doubted)).filter(|keys| *keys > 0).map(|missing| {
            format!(
                "the store of {cluster} was restored or replaced: {missing} keys that it lacks are kept until it is clear \
                 that they were deleted"
            )
        });
        let refused = core.and_then(Core::left_out).map(|(count, last)| {
            format!("{count} keys of {cluster} are not mirrored, or not whole, because agents would refuse them; last {last}")
        });
        for ((name, shown), message) in NAMES.iter().zip(&mut self.shown).zip([frozen, missing, refused]) {
            if *shown == message {
                continue;
            }
            let name: Arc<str> = format!("kvstoremesh/{cluster}{name}").into();
            match &message {
                Some(message) => {
                    // Once: the message changes with every key.
                    if shown.is_none() {
                        tracing::warn!(message, "alarm");
                    }
                    self.table.upsert(Alarm::new(name, message.as_str()));
                }
                None => drop(self.table.delete(&name)),
            }
            *shown = message;
        }
    }
}

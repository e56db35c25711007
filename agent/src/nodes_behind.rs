//! Keeps notices while nodes of this cluster run an older release, or have different defaults.

use model::{ClusterName, NodesBehind};
use statedb::{Change, Reader, Writer};
use tables::{Alarm, AppliedObject, NodeRow};

const MIXED_DEFAULTS: &str = "nodes/mixed-defaults";

pub(crate) struct Inputs {
    pub(crate) cluster: ClusterName,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) applied: Reader<AppliedObject>,
    pub(crate) alarms: Writer<Alarm>,
}

/// Runs until the future is dropped. The notices do not degrade the agent: an upgrade waits for each agent to be healthy.
pub(crate) async fn run(Inputs { cluster, nodes, applied, alarms }: Inputs) {
    let mut nodes = nodes.changes();
    let mut objects = applied.watch();
    let mut behind = NodesBehind::default();
    loop {
        for change in nodes.drain().into_iter().filter(|change| change.row().node.cluster == cluster) {
            match change {
                Change::Upsert(row) => behind.update(&row.node),
                Change::Delete(row) => behind.remove(&row.node.name),
            }
        }
        let has_objects =
            || applied.snapshot().iter().any(|object| matches!(object.value, tables::AppliedValue::Json(_)));
        let message =
            behind.summary().map(|summary| match behind.without_applied_objects().filter(|_| has_objects()) {
                Some(loss) => format!("{summary}; {loss}"),
                None => summary,
            });
        show(&alarms, api::NODES_BEHIND, message);
        show(&alarms, MIXED_DEFAULTS, behind.mixed_defaults());
        tokio::select! {
            () = nodes.wait() => {}
            () = objects.changed() => {}
        }
    }
}

fn show(alarms: &Writer<Alarm>, name: &str, message: Option<String>) {
    match message {
        Some(message) => drop(alarms.upsert(Alarm::notice(name, message))),
        None => drop(alarms.delete(&name.into())),
    }
}

//! Keeps a notice while nodes of this cluster run an older release.

use model::{ClusterName, NodesBehind};
use statedb::{Change, Reader, Writer};
use tables::{Alarm, AppliedObject, NodeRow};

pub(crate) struct Inputs {
    pub(crate) cluster: ClusterName,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) applied: Reader<AppliedObject>,
    pub(crate) alarms: Writer<Alarm>,
}

/// Runs until the future is dropped. The notice does not degrade the agent: an upgrade waits for each agent to be healthy.
pub(crate) async fn run(Inputs { cluster, nodes, applied, alarms }: Inputs) {
    let mut nodes = nodes.changes();
    let mut objects = applied.watch();
    let mut behind = NodesBehind::default();
    let mut shown = None;
    loop {
        for change in nodes.drain().into_iter().filter(|change| change.row().node.cluster == cluster) {
            match change {
                Change::Upsert(row) => behind.update(&row.node),
                Change::Delete(row) => behind.remove(&row.node.name),
            }
        }
        let has_objects = || applied.snapshot().iter().any(|object| object.json.is_some());
        let message =
            behind.summary().map(|summary| match behind.without_applied_objects().filter(|_| has_objects()) {
                Some(loss) => format!("{summary}; {loss}"),
                None => summary,
            });
        if message != shown {
            match &message {
                Some(message) => drop(alarms.upsert(Alarm::notice(api::NODES_BEHIND, message.as_str()))),
                None => drop(alarms.delete(&api::NODES_BEHIND.into())),
            }
            shown = message;
        }
        tokio::select! {
            () = nodes.wait() => {}
            () = objects.changed() => {}
        }
    }
}

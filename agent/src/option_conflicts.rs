//! Keeps a notice while other nodes use another tunnel or encryption than this one.

use std::collections::BTreeMap;

use model::{ConflictSubject, Node, OptionConflict};
use statedb::{Change, Reader, Row, Writer};
use tables::{Alarm, NodeRow};

type NodeKey = <NodeRow as Row>::Key;

const ALARM: &str = "nodes/options";

pub(crate) struct Inputs {
    pub(crate) own: Node,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) alarms: Writer<Alarm>,
}

/// Runs until the future is dropped. The notice does not degrade the agent: options change node by node.
pub(crate) async fn run(Inputs { own, nodes, alarms }: Inputs) {
    let encrypts = own.cluster_options().is_some_and(|options| options.has_wireguard() || options.has_ipsec());
    // Encryption has notices of its own.
    let is_news = |conflict: &OptionConflict| conflict.subject == ConflictSubject::Tunnel || !encrypts;
    let mut changes = nodes.changes();
    let mut conflicts: BTreeMap<NodeKey, OptionConflict> = BTreeMap::new();
    loop {
        for change in changes.drain() {
            let key = change.row().key();
            conflicts.remove(&key);
            if let Change::Upsert(row) = change {
                conflicts.extend(own.conflict_with(&row.node).filter(is_news).map(|conflict| (key, conflict)));
            }
        }
        match message(&conflicts) {
            Some(message) => drop(alarms.upsert(Alarm::notice(ALARM, message))),
            None => drop(alarms.delete(&ALARM.into())),
        }
        changes.wait().await;
    }
}

fn message(conflicts: &BTreeMap<NodeKey, OptionConflict>) -> Option<String> {
    let ((cluster, node), conflict) = conflicts.first_key_value()?;
    let more = if conflicts.len() > 1 { format!(", and {} more differ", conflicts.len() - 1) } else { String::new() };
    let OptionConflict { ours, theirs, .. } = conflict;
    Some(format!("this node uses {ours}, but {cluster}/{node} uses {theirs}{more}: {}", conflict.advice()))
}

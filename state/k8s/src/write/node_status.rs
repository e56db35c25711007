//! Opens a node for pods once its agent is ready: removes the taint, and sets the condition `NetworkUnavailable` to false.
//!
//! The operator does this. An agent with the right to change Nodes could attract any pod of the cluster to its machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use serde_json::{Value, json};
use statedb::Writer;
use tokio::sync::mpsc;

use super::condition;
use super::row::{Action, Write};
use crate::api_server::watch::{self, Update};
use crate::api_server::{Connection, WatchedKind};

/// What to write to the Nodes whose agents are ready
#[derive(Debug, Clone, clap::Args)]
pub struct NodeStatusOptions {
    /// Label selector of the agents' pods, which are in --k8s-namespace
    #[arg(long, default_value = "k8s-app=causeway")]
    pub cilium_pod_labels: String,
    /// Key of the taint that keeps pods away from a node until its agent is ready
    #[arg(long, default_value = "node.cilium.io/agent-not-ready")]
    pub agent_not_ready_taint_key: String,
    /// Remove that taint from nodes whose agent is ready
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub remove_cilium_node_taints: bool,
    /// Set the condition NetworkUnavailable to false on nodes whose agent is ready
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub set_cilium_is_up_condition: bool,
}

/// Decides which write is due for which node.
#[derive(Default)]
struct Nodes {
    /// The next write for each node that lacks one. It is due once the node has a ready agent.
    wanted: BTreeMap<Arc<str>, Write>,
    /// The ready agents' pods, by node.
    agents: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    node_of_pod: BTreeMap<Arc<str>, Arc<str>>,
}

/// Follows Nodes and the agents' pods, and keeps the writes that are due in a table. Runs until the future is dropped.
pub async fn follow_nodes(connection: Connection, namespace: &str, options: &NodeStatusOptions, writes: Writer<Write>) {
    let (sender, mut updates) = mpsc::channel(watch::WAITING);
    let pods = WatchedKind::pods_of(namespace, &options.cilium_pod_labels);
    let decide = async {
        let mut nodes = Nodes::default();
        while let Some(update) = updates.recv().await {
            if let Update::Trouble { message: Some(message), .. } = &update {
                tracing::warn!("new nodes keep their taint: {message}");
            }
            let Some(node) = nodes.handle(runtime::wall(), update, options) else { continue };
            writes.write(|txn| {
                txn.delete(&path(&node).into());
                txn.delete(&format!("{}/status", path(&node)).into());
                nodes.due(&node).map(|write| txn.upsert(write.clone()))
            });
        }
    };
    tokio::select! {
        () = watch::follow(connection.clone(), WatchedKind::nodes(), sender.clone()) => {}
        () = watch::follow(connection, pods, sender) => {}
        () = decide => {}
    }
}

// === impl Nodes ===

impl Nodes {
    /// Returns the node that the update concerns.
    fn handle(&mut self, now: SystemTime, update: Update, options: &NodeStatusOptions) -> Option<Arc<str>> {
        match update {
            Update::Changed { kind: "Node", name, object } => {
                match next_write(&name, &object, options, now) {
                    Some(write) => self.wanted.insert(Arc::clone(&name), write),
                    None => self.wanted.remove(&name),
                };
                Some(name)
            }
            Update::Deleted { kind: "Node", name } => self.wanted.remove(&name).map(|_| name),
            Update::Changed { name, object, .. } if is_ready(&object) => {
                let node: Arc<str> = object["spec"]["nodeName"].as_str()?.into();
                self.agents.entry(Arc::clone(&node)).or_default().insert(Arc::clone(&name));
                self.node_of_pod.insert(name, Arc::clone(&node));
                Some(node)
            }
            Update::Changed { name, .. } | Update::Deleted { name, .. } => {
                let node = self.node_of_pod.remove(&name)?;
                let pods = self.agents.get_mut(&node)?;
                pods.remove(&name);
                if pods.is_empty() {
                    self.agents.remove(&node);
                }
                Some(node)
            }
            Update::Listed(_) | Update::Trouble { .. } => None,
        }
    }

    fn due(&self, node: &str) -> Option<&Write> {
        self.wanted.get(node).filter(|_| self.agents.contains_key(node))
    }
}

fn path(node: &str) -> String {
    format!("/api/v1/nodes/{node}")
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    pod["metadata"]["deletionTimestamp"].is_null()
        && conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// One write at a time: each changes the `resourceVersion` that the next one must name.
fn next_write(name: &str, node: &Value, options: &NodeStatusOptions, now: SystemTime) -> Option<Write> {
    let taints = node["spec"]["taints"].as_array().into_iter().flatten();
    let (ours, others): (Vec<_>, Vec<_>) = taints.partition(|taint| taint["key"] == options.agent_not_ready_taint_key);
    if options.remove_cilium_node_taints && !ours.is_empty() {
        let metadata = json!({"resourceVersion": node["metadata"]["resourceVersion"]});
        let body = json!({"metadata": metadata, "spec": {"taints": others}});
        return Some(Write { path: path(name).into(), action: Action::Patch, body });
    }
    let up = json!({
        "type": "NetworkUnavailable", "status": "False", "reason": "CiliumIsUp", "message": "the Causeway agent is ready",
    });
    condition::set(&path(name), node, up, now).filter(|_| options.set_cilium_is_up_condition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_taint_is_removed_and_only_while_the_nodes_own_agent_is_ready() {
        let options = NodeStatusOptions {
            cilium_pod_labels: String::new(),
            agent_not_ready_taint_key: "ours".to_owned(),
            remove_cilium_node_taints: true,
            set_cilium_is_up_condition: true,
        };
        let mut nodes = Nodes::default();
        let mut due = |kind, name: &str, object| {
            nodes.handle(SystemTime::UNIX_EPOCH, Update::Changed { kind, name: name.into(), object }, &options);
            nodes.due("n1").map(|write| write.body.clone())
        };
        let pod = |node: &str, ready: &str| json!({"spec": {"nodeName": node}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        assert_eq!(due("Node", "n1", json!({"spec": {"taints": [{"key": "gpu"}, {"key": "ours"}]}})), None);
        assert_eq!(due("Pod", "b", pod("n2", "True")), None);
        let untainted = due("Pod", "a", pod("n1", "True")).unwrap();
        assert_eq!(untainted["spec"]["taints"], json!([{"key": "gpu"}]));
        assert_eq!(due("Node", "n1", untainted).unwrap()["status"]["conditions"][0]["type"], "NetworkUnavailable");
        assert_eq!(due("Pod", "a", pod("n1", "False")), None);
    }
}

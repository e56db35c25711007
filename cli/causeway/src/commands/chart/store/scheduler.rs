//! Binds the store's pods to the nodes of its members, where Kubernetes' scheduler cannot be told which those are.
//!
//! An autoscaler removes a node only if its pods fit another one, which may not exist yet. So the pods of an evictable store fit every
//! node that could get a member. And a revoked node may have kept the label of members from before an uninstall. Either would get the keys.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use k8s::Connection;
use serde_json::{Value, json};

use super::node::{self, LABEL, Node, Nodes, Selector};
use super::record::{Members, Record};
use super::workload;

/// The `schedulerName` of such pods.
const NAME: &str = "causeway-store-placer";
/// The pause before a kubelet that has refused a pod gets the next one. Refused pods stay until Kubernetes collects them.
const AFTER_FAILURE: Duration = Duration::from_secs(30);
/// How long a pod waits before it is marked unschedulable. Every move leaves one pending briefly, which needs no new machine.
const BEFORE_ASKING: Duration = Duration::from_secs(5);

pub(super) struct Scheduler {
    connection: Connection,
    namespace: String,
    record_name: String,
    selector: Selector,
    /// When each node last got a pod.
    bound_at: BTreeMap<String, Instant>,
    lacks_node_since: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision<'a> {
    Bind(&'a str),
    /// A member's node takes the pod soon, or it stands for a member that is handing its data over. An autoscaler must not start a machine for it.
    Wait,
    NoNode,
}

impl Scheduler {
    pub(super) fn new(connection: Connection, namespace: String, record_name: String, selector: Selector) -> Self {
        Self { connection, namespace, record_name, selector, bound_at: BTreeMap::new(), lacks_node_since: None }
    }

    pub(super) async fn step(&mut self) -> Result<()> {
        let pods = workload::pods(&self.connection, &self.namespace).await?;
        let mut waiting: Vec<_> = pods.iter().filter(|pod| is_waiting(pod)).collect();
        // One that has asked for a node goes on doing so until it is bound.
        waiting.sort_by_key(|pod| !has_asked(pod));
        if waiting.is_empty() {
            self.lacks_node_since = None;
            return Ok(());
        }
        let labelled = format!("labelSelector={LABEL}%3Dtrue");
        let nodes = node::list(&self.connection, &labelled, &self.selector, |_| false).await?;
        let record = Record::read(&self.connection, &self.namespace, &self.record_name).await?;
        let nodes = with_keys_allowed(nodes, &record.members);
        self.bound_at.retain(|_, at| runtime::now() - *at < AFTER_FAILURE);
        let decisions = decide(&pods, &nodes, |node| self.bound_at.contains_key(node));
        let lacks_node = decisions.contains(&Decision::NoNode);
        self.lacks_node_since = lacks_node.then(|| self.lacks_node_since.unwrap_or_else(runtime::now));
        let may_ask = self.lacks_node_since.is_some_and(|since| runtime::now() - since >= BEFORE_ASKING);
        for (pod, decision) in waiting.into_iter().zip(decisions) {
            match decision {
                Decision::Bind(node) => self.bind(pod, node).await?,
                Decision::NoNode if may_ask && !has_asked(pod) => self.ask_for_node(pod).await?,
                Decision::NoNode | Decision::Wait => {}
            }
        }
        Ok(())
    }

    async fn bind(&mut self, pod: &Value, node: &str) -> Result<()> {
        let name = name_of(pod);
        let target = json!({"kind": "Node", "name": node});
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": target});
        let path = format!("/api/v1/namespaces/{}/pods/{name}/binding/{name}", self.namespace);
        self.connection.create(&path, &binding).await.with_context(|| format!("bind the pod {name} to {node}"))?;
        self.bound_at.insert(node.to_owned(), runtime::now());
        Ok(())
    }

    /// Autoscalers add nodes for pods with this condition.
    async fn ask_for_node(&self, pod: &Value) -> Result<()> {
        let condition = json!({
            "type": "PodScheduled",
            "status": "False",
            "reason": "Unschedulable",
            "message": "no node is free for a member of the store: add one, uncordon a drained one, or remove the taints of one",
            "lastTransitionTime": format!("{:.0}", jiff::Timestamp::now()),
        });
        let version = &pod["metadata"]["resourceVersion"];
        let patch = json!({"metadata": {"resourceVersion": version}, "status": {"conditions": [condition]}});
        let name = name_of(pod);
        let path = format!("/api/v1/namespaces/{}/pods/{name}/status", self.namespace);
        self.connection.patch(&path, &patch).await.map(drop).with_context(|| format!("ask for a node for {name}"))
    }
}

/// A revoked node gets a pod only while its member has to hand its data over.
fn with_keys_allowed(mut nodes: Nodes, members: &Members) -> Nodes {
    nodes.retain(|name, node| !node.is_revoked || members.contains_key(name));
    nodes
}

/// A decision for each pod that waits. `nodes` are those with the label.
fn decide<'a>(pods: &[Value], nodes: &'a Nodes, is_just_bound: impl Fn(&str) -> bool) -> Vec<Decision<'a>> {
    let has_successor = nodes.values().any(|node| node.has_learner);
    let place = |(name, node): (&'a String, &Node)| {
        let on_node = pods.iter().filter(|pod| pod["spec"]["nodeName"] == **name);
        let (ended, running): (Vec<_>, Vec<_>) = on_node.partition(|pod| has_ended(pod));
        if running.iter().any(|pod| !is_deleted(pod)) {
            return None;
        }
        // Other taints decide only where new members go: one that keeps its label is needed, if only to hand its data over.
        let is_ending_for_good = node.is_being_removed && !running.is_empty();
        if node.refuses_pod || is_ending_for_good {
            return (has_successor && !running.is_empty()).then_some(Decision::Wait);
        }
        let has_refused = !ended.is_empty() && is_just_bound(name);
        Some(if running.is_empty() && !has_refused { Decision::Bind(name) } else { Decision::Wait })
    };
    let mut nodes: Vec<_> = nodes.iter().collect();
    nodes.sort_by_key(|(_, node)| (node.is_down, node.has_learner));
    let mut decisions: Vec<_> = nodes.into_iter().filter_map(place).collect();
    decisions.sort_by_key(|decision| *decision == Decision::Wait);
    decisions.resize_with(pods.iter().filter(|pod| is_waiting(pod)).count(), || Decision::NoNode);
    decisions
}

fn is_waiting(pod: &Value) -> bool {
    pod["spec"]["schedulerName"] == NAME && pod["spec"]["nodeName"].is_null() && !is_deleted(pod) && !has_ended(pod)
}

fn has_asked(pod: &Value) -> bool {
    pod["status"]["conditions"].as_array().into_iter().flatten().any(|condition| condition["reason"] == "Unschedulable")
}

fn is_deleted(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

fn has_ended(pod: &Value) -> bool {
    matches!(pod["status"]["phase"].as_str(), Some("Failed" | "Succeeded"))
}

fn name_of(pod: &Value) -> &str {
    pod["metadata"]["name"].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::record::Member;
    use super::Decision::{Bind, NoNode, Wait};
    use super::*;

    /// Regression: a label from before an uninstall brought the new keys to a revoked node.
    #[test]
    fn a_revoked_node_needs_a_member_to_get_a_pod() {
        let revoked = Node { is_revoked: true, ..Node::DELETED };
        let nodes = [("former", revoked.clone()), ("leaving", revoked), ("other", Node::DELETED)];
        let nodes = nodes.map(|(name, node)| (name.to_owned(), node)).into();
        let members = [("leaving".to_owned(), Member::default())].into();
        assert_eq!(Vec::from_iter(with_keys_allowed(nodes, &members).into_keys()), ["leaving", "other"]);
    }

    #[test]
    fn a_pod_goes_only_to_a_members_node_that_has_none() {
        let waiting = json!({"spec": {"schedulerName": NAME}});
        let of_kubernetes = json!({"spec": {"schedulerName": "default-scheduler"}});
        let on = |node: &str, phase: &str| json!({"spec": {"nodeName": node}, "status": {"phase": phase}});
        let ending = |node: &str| json!({"metadata": {"deletionTimestamp": "now"}, "spec": {"nodeName": node}});
        let plain = Node { is_being_removed: false, ..Node::DELETED };
        let mut nodes = Nodes::from([
            ("down".to_owned(), Node { is_down: true, ..plain.clone() }),
            ("tainted".to_owned(), Node { is_tainted: true, refuses_pod: true, ..plain.clone() }),
            ("up".to_owned(), plain.clone()),
        ]);
        for (others, is_just_bound, wanted) in [
            (vec![], true, vec![Bind("up"), Bind("down"), NoNode]),
            (vec![of_kubernetes, on("up", "Running")], false, vec![Bind("down"), NoNode]),
            (vec![ending("up")], false, vec![Bind("down"), Wait, NoNode]),
            (vec![ending("up"), on("up", "Pending"), on("down", "Running")], false, vec![NoNode]),
            (vec![on("up", "Failed")], true, vec![Bind("down"), Wait]),
            (vec![on("up", "Failed")], false, vec![Bind("up")]),
        ] {
            let pods = [others, vec![waiting.clone(); wanted.len()]].concat();
            assert_eq!(decide(&pods, &nodes, |_| is_just_bound), wanted, "{pods:?}");
        }
        // Regression: Karpenter started two machines for the only member.
        let pods = [ending("tainted"), on("down", "Running"), waiting.clone(), waiting];
        assert_eq!(decide(&pods, &nodes, |_| false), [Bind("up"), NoNode]);
        nodes.insert("up".to_owned(), Node { has_learner: true, ..plain.clone() });
        assert_eq!(decide(&pods, &nodes, |_| false), [Bind("up"), Wait]);
        // Regression: the only member got no pod on a node with a taint, so it could not hand its data over.
        let nodes = Nodes::from([("kept".to_owned(), Node { is_tainted: true, ..plain })]);
        assert_eq!(decide(&pods[2..3], &nodes, |_| false), [Bind("kept")]);
        let nodes = Nodes::from([("tainted".to_owned(), Node::DELETED)]);
        assert_eq!(decide(&pods[..3], &nodes, |_| false), [NoNode]);
    }
}

//! What the placer needs to know of a Node.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use k8s::Connection;
use serde_json::Value;

/// The label that the store's pods select.
pub(crate) const LABEL: &str = "causeway/store";
/// Beside that, on the node of a member that may not have the data yet. It outlives the record.
pub(crate) const LEARNER: &str = "causeway/store-learner";
pub(super) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
pub(super) const ZONE: &str = "topology.kubernetes.io/zone";
/// Autoscalers do not cordon a node that they remove, but give it one of these taints.
const LEAVING: [&str; 3] = ["karpenter.sh/disrupted", "karpenter.sh/disruption", "ToBeDeletedByClusterAutoscaler"];

/// By name.
pub(super) type Nodes = BTreeMap<String, Node>;

/// The order of the fields is that of their weight: the least Node is the best for a member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node {
    /// The values of the chart do not allow a member here.
    pub(super) is_excluded: bool,
    pub(super) is_down: bool,
    /// It is cordoned or being removed, or a new pod of the store could not start here.
    pub(super) is_leaving: bool,
    /// A new member has lately failed to start here.
    pub(super) is_avoided: bool,
    pub(super) is_worker: bool,
    /// Somebody keeps it for other work.
    pub(super) is_tainted: bool,
    pub(super) lacks_label: bool,
    pub(super) lacks_pod: bool,
    pub(super) has_learner: bool,
    pub(super) zone: Option<String>,
    /// Its machine ends for good.
    pub(super) is_being_removed: bool,
    /// It has a taint for which its kubelet refuses the store's pod.
    pub(super) refuses_pod: bool,
    /// It is excluded, and must not get the store's keys.
    pub(super) is_revoked: bool,
}

/// Which Nodes may have a member
#[derive(clap::Args, Clone, Default)]
pub(super) struct Selector {
    /// Label that a Node needs to get a member; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) node_label: Vec<String>,
    /// The only Node that may get a member
    #[arg(long, value_name = "NAME")]
    pub(super) only_node: Option<String>,
    /// A Node that must not have the store's keys; may be given several times
    #[arg(long, value_name = "NAME")]
    pub(super) revoked_node: Vec<String>,
    /// Give workers a member when the control plane has too few Nodes
    #[arg(long)]
    pub(super) use_workers: bool,
    /// Key of a taint that says nothing against a member; may be given several times. Nodes with others come last
    #[arg(long, value_name = "KEY")]
    pub(super) harmless_taint: Vec<String>,
    /// Give no member to Nodes with other taints
    #[arg(long)]
    pub(super) only_harmless_taints: bool,
}

impl Node {
    /// Stands for a Node that is deleted while its member still answers, so that this hands its data over before its pod is collected.
    pub(super) const DELETED: Self = Self {
        is_excluded: true,
        is_down: false,
        is_leaving: true,
        is_avoided: false,
        is_worker: true,
        is_tainted: false,
        lacks_label: false,
        lacks_pod: false,
        has_learner: false,
        zone: None,
        is_being_removed: true,
        refuses_pod: false,
        is_revoked: false,
    };

    pub(super) fn of(object: &Value, selector: &Selector, has_pod: bool) -> Self {
        let (metadata, labels) = (&object["metadata"], &object["metadata"]["labels"]);
        let has = |label: &String| label.split_once('=').is_some_and(|(key, value)| labels[key] == value);
        let is_other = selector.only_node.as_ref().is_some_and(|name| metadata["name"] != **name);
        // Without a pod network no Node is ready, so only silence counts.
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        let taints = object["spec"]["taints"].as_array().into_iter().flatten();
        let is_harmless = |taint: &Value| selector.harmless_taint.iter().any(|key| taint["key"] == **key);
        let taints: Vec<_> =
            taints.filter(|taint| taint["effect"] != "PreferNoSchedule" && !is_harmless(taint)).collect();
        let is_tainted = !taints.is_empty();
        let is_revoked = selector.revoked_node.iter().any(|name| metadata["name"] == **name);
        let is_down = conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "Unknown");
        // Clouds and repair tools taint a node that is down, and it may still return.
        let is_kept_for_others = is_tainted && selector.only_harmless_taints && !is_down;
        let takes_no_pod = object["spec"]["unschedulable"] == true || is_kept_for_others;
        Self {
            is_excluded: is_other || is_revoked || !selector.node_label.iter().all(has),
            is_down,
            is_leaving: is_being_removed(object) || takes_no_pod,
            is_avoided: false,
            is_worker: labels[CONTROL_PLANE].is_null(),
            is_tainted,
            lacks_label: labels[LABEL] != "true",
            lacks_pod: !has_pod,
            has_learner: labels[LEARNER] == "true",
            zone: labels[ZONE].as_str().map(str::to_owned),
            is_being_removed: is_being_removed(object),
            refuses_pod: selector.only_harmless_taints && taints.iter().any(|taint| taint["effect"] == "NoExecute"),
            is_revoked,
        }
    }

    /// Whether a new member may start here.
    pub(super) fn is_usable(&self) -> bool {
        !(self.is_excluded || self.is_down || self.is_leaving || self.is_avoided)
    }
}

/// Whether the machine of this Node ends for good, which a cordon does not tell.
pub(super) fn is_being_removed(object: &Value) -> bool {
    let mut taints = object["spec"]["taints"].as_array().into_iter().flatten();
    !object["metadata"]["deletionTimestamp"].is_null() || taints.any(|it| LEAVING.iter().any(|key| it["key"] == *key))
}

pub(super) async fn list(
    connection: &Connection,
    query: &str,
    selector: &Selector,
    has_pod: impl Fn(&str) -> bool,
) -> Result<Nodes> {
    let read = |object: &Value| {
        let name = object["metadata"]["name"].as_str()?;
        Some((name.to_owned(), Node::of(object, selector, has_pod(name))))
    };
    let list = connection.get(&format!("/api/v1/nodes?{query}")).await.context("list Nodes")?;
    Ok(list.unwrap_or_default()["items"].as_array().into_iter().flatten().filter_map(read).collect())
}

//! Keeps the label that the store's pod selects on one Node.
//!
//! The label matters only when the pod is scheduled. So it leaves a cordoned Node at once, and the store follows only if a
//! drain evicts it. Otherwise the label returns with the uncordon. A Node that is merely down keeps the store.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use k8s::Connection;
use serde_json::{Value, json};

use super::{Object, store_address};

const LABEL: &str = "causeway/store";
/// The annotation with the node of a store that has never announced itself. The chart writes it.
const PINNED_BEFORE: &str = "causeway/pinned-before";
/// The time between two looks. Each reads one ConfigMap and one Node, as long as nothing has to change.
const EVERY: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Placer {
    #[command(flatten)]
    record: Object,
    /// Label that a Node needs to get the store; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    node_label: Vec<String>,
    /// Place the label once, and end
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    log: runtime::LogOptions,
}

/// A Node. The order of the fields is that of their weight: the least one gets the store.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// It lacks a label that it needs, or it is down and does not have the data.
    is_unfit: bool,
    /// It is cordoned or being deleted.
    is_leaving: bool,
    lacks_data: bool,
    lacks_label: bool,
    is_worker: bool,
    name: String,
}

// === impl Placer ===

impl Placer {
    pub(super) async fn run(self) -> Result<ExitCode> {
        let process = runtime::Process::start(&self.log, &[])?;
        let connection = Connection::open(&self.record.api_server).await?;
        if self.once {
            return self.place(&connection).await.map(|()| ExitCode::SUCCESS);
        }
        process.tasks.spawn("store-placer", async move {
            loop {
                if let Err(error) = self.place(&connection).await {
                    tracing::warn!("cannot place the store: {error:#}");
                }
                runtime::sleep(EVERY).await;
            }
        });
        Ok(process.until_end().await?)
    }

    async fn place(&self, connection: &Connection) -> Result<()> {
        let Object { namespace, name, .. } = &self.record;
        let record = connection.get(&format!("/api/v1/namespaces/{namespace}/configmaps/{name}")).await?;
        let record = record.with_context(|| format!("there is no ConfigMap {namespace}/{name}"))?;
        let annotations = &record["metadata"]["annotations"];
        let home = annotations[store_address::NODE].as_str().or(annotations[PINNED_BEFORE].as_str());
        let list = async |query: &str| -> Result<Vec<Candidate>> {
            let list = connection.get(&format!("/api/v1/nodes{query}")).await?.unwrap_or_default();
            let nodes = list["items"].as_array().into_iter().flatten();
            Ok(nodes.map(|node| Candidate::of(node, home, &self.node_label)).collect())
        };
        if let [only] = &list(&format!("?labelSelector={LABEL}%3Dtrue")).await?[..]
            && !(only.is_unfit || only.is_leaving || only.lacks_data)
        {
            return Ok(());
        }
        let nodes = list("").await?;
        let chosen = nodes.iter().min().filter(|node| !node.is_unfit);
        let chosen = chosen.with_context(|| format!("no running Node has the labels {:?}", self.node_label))?;
        let others = nodes.iter().filter(|node| !node.lacks_label && *node != chosen).map(|node| (node, None));
        for (node, value) in others.chain(chosen.lacks_label.then_some((chosen, Some("true")))) {
            let patch = json!({"metadata": {"labels": {LABEL: value}}});
            connection.patch(&format!("/api/v1/nodes/{}", node.name), &patch).await?;
            tracing::info!(node = node.name, gets_store = value.is_some(), "changed the label {LABEL}");
        }
        Ok(())
    }
}

// === impl Candidate ===

impl Candidate {
    /// `home` is the Node that has the data.
    fn of(node: &Value, home: Option<&str>, needed: &[String]) -> Self {
        let (metadata, labels) = (&node["metadata"], &node["metadata"]["labels"]);
        let name = metadata["name"].as_str().unwrap_or_default().to_owned();
        let lacks_data = home != Some(&name);
        let has = |label: &String| label.split_once('=').is_some_and(|(key, value)| labels[key] == value);
        // Without a pod network no Node is ready, so only silence counts.
        let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
        let is_down = conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "Unknown");
        Self {
            is_unfit: !needed.iter().all(has) || (is_down && lacks_data),
            is_leaving: node["spec"]["unschedulable"] == true || !metadata["deletionTimestamp"].is_null(),
            lacks_data,
            lacks_label: labels[LABEL] != "true",
            is_worker: labels["node-role.kubernetes.io/control-plane"].is_null(),
            name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each Node is its name, and words for its state.
    fn choose(nodes: &[&str], home: Option<&str>) -> String {
        let node = |words: &&str| {
            let when = |word, value| words.contains(word).then_some(value);
            let labels = json!({
                "node-role.kubernetes.io/control-plane": when("control", ""), LABEL: when("labelled", "true"),
                "os": when("windows", "windows").unwrap_or("linux"),
            });
            let node = json!({
                "metadata": {"name": words[..1], "labels": labels}, "spec": {"unschedulable": words.contains("cordoned")},
                "status": {"conditions": [{"type": "Ready", "status": when("down", "Unknown").unwrap_or("False")}]},
            });
            Candidate::of(&node, home, &["os=linux".to_owned()])
        };
        nodes.iter().map(node).min().unwrap().name
    }

    #[test]
    fn the_store_stays_with_its_data_until_its_node_leaves() {
        for (nodes, home, expected) in [
            (&["a", "b control"][..], None, "b"),
            (&["a windows", "b down", "c cordoned", "d"], None, "d"),
            (&["a control", "b labelled"], None, "b"),
            (&["a control labelled", "b"], Some("b"), "b"),
            (&["a control", "b down"], Some("b"), "b"),
            (&["a", "b cordoned labelled"], Some("b"), "a"),
            (&["a down", "b cordoned"], Some("b"), "b"),
            (&["a", "c control"], Some("b"), "c"),
        ] {
            assert_eq!(choose(nodes, home), expected, "{nodes:?} with the data on {home:?}");
        }
    }
}

//! The store's Deployment, which the placer keeps at one pod on the node of each member.
//!
//! A DaemonSet would need no scaling, but drains ignore its pods, and so its disruption budget.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use k8s::Connection;
use serde_json::{Value, json};

use super::node::{LABEL, LEARNER, Nodes};
use super::record::Members;

const NAME: &str = "causeway-store";

pub(super) struct Workload<'a> {
    connection: &'a Connection,
    namespace: &'a str,
    /// The node of each pod that has one, by the pod's name. Pods that are ending do not count.
    pods: BTreeMap<String, String>,
}

impl<'a> Workload<'a> {
    pub(super) async fn read(connection: &'a Connection, namespace: &'a str) -> Result<Self> {
        let pods = pods(connection, namespace).await?.into_iter();
        let pods =
            pods.filter(|pod| pod["metadata"]["deletionTimestamp"].is_null() && pod["status"]["phase"] != "Failed");
        let pods = pods.filter_map(|pod| {
            Some((pod["metadata"]["name"].as_str()?.into(), pod["spec"]["nodeName"].as_str()?.into()))
        });
        Ok(Self { connection, namespace, pods: pods.collect() })
    }

    pub(super) fn has_pod_on(&self, node: &str) -> bool {
        self.pods.values().any(|name| name == node)
    }

    /// With `asks_for_node` there is one more pod, which finds no node.
    pub(super) async fn update(
        &self,
        members: &Members,
        nodes: &Nodes,
        labelled: &BTreeSet<&String>,
        asks_for_node: bool,
    ) -> Result<()> {
        let Self { connection, namespace, .. } = self;
        for (name, node) in nodes {
            let gets_store = labelled.contains(name);
            let is_learner =
                gets_store && members.get(name).is_some_and(|member| !member.is_voter() && member.loss.is_none());
            if gets_store != node.lacks_label && is_learner == node.has_learner {
                continue;
            }
            let labels = json!({LABEL: gets_store.then_some("true"), LEARNER: is_learner.then_some("true")});
            let patch = json!({"metadata": {"labels": labels}});
            connection
                .patch(&format!("/api/v1/nodes/{name}"), &patch)
                .await
                .with_context(|| format!("label {name}"))?;
            tracing::info!(node = name, gets_store, is_learner, "changed the labels of the store");
        }
        // A smaller Deployment could lose any pod. So those without a member are evicted first, and their successors, which
        // find no node, are the ones to go.
        let idle: Vec<_> = self.pods.iter().filter(|(_, node)| !members.contains_key(*node)).collect();
        let path = format!("/apis/apps/v1/namespaces/{namespace}/deployments/{NAME}/scale");
        let replicas = members.len() + idle.len() + usize::from(asks_for_node);
        if connection.get(&path).await?.unwrap_or_default()["spec"]["replicas"] != replicas {
            connection.patch(&path, &json!({"spec": {"replicas": replicas}})).await.context("scale the store")?;
        }
        for (pod, node) in idle {
            let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
            let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction/{pod}");
            connection
                .create(&path, &eviction)
                .await
                .with_context(|| format!("evict the pod on {node}, which has no member"))?;
        }
        Ok(())
    }
}

pub(super) async fn pods(connection: &Connection, namespace: &str) -> Result<Vec<Value>> {
    let list = connection.get(&format!("/api/v1/namespaces/{namespace}/pods?labelSelector=k8s-app%3D{NAME}")).await;
    let list = list.context("list the pods of the store")?.unwrap_or_default();
    Ok(list["items"].as_array().cloned().unwrap_or_default())
}

//! The tests on Kubernetes: pods in namespaces of their own, in one cluster or two. Probes are commands in the pods.

mod deploy;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cli_support::client::encode;
use cli_support::kubernetes::{AGENT, Cluster, Pod};
use cli_support::retry;
use futures_util::future::{join_all, try_join_all};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::catalog::EGRESS_GATEWAY_POLICY;
use super::objects::{CONTAINER, OWNER, namespace_of, second_namespace};
use super::options::Options;
use super::probe::{Batch, Outcome};
use super::site::Site;
use super::topology::{Party, Role, Topology};

/// Time limit of a command in a pod, beyond that of its probes.
const EXEC: Duration = Duration::from_secs(30);
/// Time limit for Kubernetes to delete the namespaces.
const DELETION: Duration = Duration::from_secs(120);
/// The kinds without a namespace that tests create.
const CLUSTERWIDE: [&str; 3] = ["ciliumclusterwidenetworkpolicies", "ciliumcidrgroups", "ciliumegressgatewaypolicies"];

pub(super) struct Clusters {
    /// That of `--context`, then that of `--multi-cluster`.
    clusters: Vec<Cluster>,
    namespace: String,
    /// The agents of the nodes in use, by whether they are remote and by node.
    agents: BTreeMap<(bool, String), Pod>,
    policies: Vec<Value>,
}

impl Clusters {
    /// Refuses namespaces that somebody else uses, so that from here on everything in them may be removed.
    pub(super) async fn open(options: &Options) -> Result<Self> {
        let mut clusters = vec![options.kubernetes.cluster().await?];
        if let Some(context) = &options.multi_cluster {
            ensure!(*context != clusters[0].context, "--multi-cluster names the same context as --context");
            clusters.push(options.kubernetes.cluster_of(Some(context)).await?);
        }
        let site =
            Self { clusters, namespace: options.test_namespace.clone(), agents: BTreeMap::new(), policies: Vec::new() };
        for (cluster, name) in site.clusters.iter().flat_map(|cluster| site.namespaces().map(|name| (cluster, name))) {
            let Some(found) = cluster.get(&format!("/api/v1/namespaces/{name}")).await? else { continue };
            let place = format!("namespace {name} of context {}", cluster.context);
            ensure!(site.owns(&found), "{place} was not made by this command: choose another --test-namespace");
            ensure!(
                options.cleanup || options.force_deploy,
                "{place} belongs to another run: wait for its end, or remove it with --force-deploy or --cleanup"
            );
        }
        Ok(site)
    }

    fn namespaces(&self) -> [String; 2] {
        [self.namespace.clone(), second_namespace(&self.namespace)]
    }

    fn owns(&self, object: &Value) -> bool {
        object["metadata"]["labels"][OWNER] == self.namespace
    }

    async fn exec<T: DeserializeOwned>(
        &self,
        party: &Party,
        role: Role,
        words: [&str; 2],
        limit: Duration,
    ) -> Result<T> {
        let agent = self.agents.get(&(party.is_remote, party.node.clone())).context("its node has no agent")?;
        let (pod, container) = match role {
            Role::Node => (agent.clone(), AGENT),
            _ => (
                Pod { namespace: namespace_of(role, &self.namespace), name: role.name().to_owned(), ..agent.clone() },
                CONTAINER,
            ),
        };
        let cluster = &self.clusters[usize::from(party.is_remote)];
        let printed =
            cluster.exec(&pod, container, &["causeway", "connectivity", words[0], words[1]], EXEC + limit).await;
        // The context of the error would repeat all probes.
        let printed = printed.map_err(|error| anyhow::anyhow!("{}", error.root_cause()));
        let answer = printed.and_then(|printed| {
            ensure!(printed.is_success, "{}", printed.stderr.trim());
            printed.json()
        });
        answer.with_context(|| format!("run a command in pod {}", pod.name))
    }

    async fn remove_from(&self, cluster: &Cluster) -> Result<()> {
        let ours = format!("labelSelector={}", encode(&format!("{OWNER}={}", self.namespace)));
        for plural in CLUSTERWIDE {
            cluster.request("DELETE", &format!("/apis/cilium.io/v2/{plural}?{ours}"), None).await?;
        }
        let list = async || cluster.list(&format!("/api/v1/namespaces?{ours}")).await;
        for namespace in list().await?.iter().filter(|namespace| namespace["metadata"]["deletionTimestamp"].is_null()) {
            cluster.request("DELETE", &path(namespace), None).await?;
        }
        retry::until(DELETION, list, |left| left.first().map(|left| format!("{} is still being deleted", path(left))))
            .await
    }
}

impl Site for Clusters {
    async fn deploy(&mut self, options: &Options) -> Result<Topology> {
        self.remove().await?;
        self.deploy_test(options).await
    }

    async fn set_policies(&mut self, objects: Vec<Value>) -> Result<()> {
        let old = std::mem::replace(&mut self.policies, objects);
        let replace = async |cluster: &Cluster| {
            // The other cluster has neither the selected pod nor the gateway.
            let is_first = cluster.context == self.clusters[0].context;
            let is_for_it = |object: &&Value| is_first || object["kind"] != EGRESS_GATEWAY_POLICY;
            for object in old.iter().filter(is_for_it) {
                cluster.request("DELETE", &path(object), None).await?;
            }
            for object in self.policies.iter().filter(is_for_it) {
                create(cluster, object).await?;
            }
            anyhow::Ok(())
        };
        try_join_all(self.clusters.iter().map(replace)).await.map(drop)
    }

    async fn probe(&self, from: &Party, batch: Batch) -> Result<Vec<Outcome>> {
        let limit = 2 * batch.connect_timeout + batch.request_timeout;
        self.exec(from, from.role, ["probe", &serde_json::to_string(&batch)?], limit).await
    }

    async fn ask<T: DeserializeOwned>(&self, party: &Party, path: &str) -> Result<T> {
        self.exec(party, Role::Node, ["ask", path], Duration::ZERO).await
    }

    async fn remove(&mut self) -> Result<()> {
        join_all(self.clusters.iter().map(|cluster| self.remove_from(cluster))).await.into_iter().collect()
    }
}

async fn create(cluster: &Cluster, object: &Value) -> Result<Value> {
    let created = cluster.request("POST", &collection(object), Some(("application/json", object))).await?;
    created.with_context(|| format!("context {} does not have {}", cluster.context, collection(object)))
}

/// The path of the list that an object is in. Items of lists have no kind; those that are read here are namespaces.
fn collection(object: &Value) -> String {
    let group = object["apiVersion"].as_str().filter(|version| *version != "v1");
    let group = group.map_or_else(|| "/api/v1".to_owned(), |group| format!("/apis/{group}"));
    let namespace = object["metadata"]["namespace"].as_str().map(|name| format!("/namespaces/{name}"));
    let kind = object["kind"].as_str().unwrap_or("Namespace").to_lowercase().replace("policy", "policie");
    let plural = if kind.ends_with('s') { "es" } else { "s" };
    format!("{group}{}/{kind}{plural}", namespace.unwrap_or_default())
}

fn path(object: &Value) -> String {
    format!("{}/{}", collection(object), object["metadata"]["name"].as_str().unwrap_or_default())
}

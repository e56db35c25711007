//! Kubernetes: everything is in one namespace of each cluster. Helpers are commands in privileged pods.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cli_support::kubernetes::{self, Attached, Cluster, PART_OF, Pod, items};
use cli_support::retry;
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};

use super::{Addresses, Helpers, Place, Site, key};
use crate::connection::Connection;
use crate::fault::Component;
use crate::layout::{Layout, Node, NodeId};
use crate::objects::{self, OWNER, object};
use crate::options::Clusters;

/// Time limit for pods to start, and for a namespace to go.
const WAIT: Duration = Duration::from_secs(180);
const ACCOUNT: &str = "chaos";

pub(crate) struct Kubernetes<'a> {
    options: &'a Clusters,
    clusters: Vec<Cluster>,
    /// For each node: the place of its cluster, and the image of its agent, which need not be pulled.
    nodes: Vec<(usize, Value)>,
    /// The places of the clusters in which this run has made its namespace.
    made: RefCell<Vec<usize>>,
}

impl<'a> Kubernetes<'a> {
    pub(crate) async fn open(options: &'a Clusters) -> Result<Self> {
        ensure!(options.context.len() <= 2, "a run has one --context or two");
        let (kubeconfig, namespace) = (options.kubeconfig.clone(), options.namespace.clone());
        let file = kubernetes::Options { context: None, kubeconfig, namespace };
        let clusters = try_join_all(options.context.iter().map(|context| file.cluster_of(Some(context)))).await?;
        Ok(Self { options, clusters, nodes: Vec::new(), made: RefCell::default() })
    }

    fn namespace(&self) -> String {
        format!("/api/v1/namespaces/{}", self.options.test_namespace())
    }

    /// Whether a run has made the namespace. It is an error if somebody else has.
    async fn has_namespace(&self, cluster: &Cluster) -> Result<bool> {
        let Some(found) = cluster.get(&self.namespace()).await? else { return Ok(false) };
        let place = format!("namespace {} of context {}", self.options.test_namespace(), cluster.context);
        ensure!(
            found["metadata"]["labels"][OWNER] == "true",
            "{place} is not of a chaos run: choose another --test-namespace"
        );
        Ok(true)
    }

    async fn make_namespace(&self, place: usize) -> Result<()> {
        let (cluster, name) = (&self.clusters[place], self.options.test_namespace());
        let (context, repair) = (&cluster.context, self.options.command(&["repair"]));
        ensure!(
            !self.has_namespace(cluster).await?,
            "context {context} has another run: wait for its end, or run `{repair}`"
        );
        let mut namespace = object("v1", "Namespace", None, name);
        namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = "privileged".into();
        namespace["metadata"]["annotations"] = json!({"clustermesh.cilium.io/global": "true"});
        cluster.request("POST", "/api/v1/namespaces", Some(("application/json", &namespace))).await?;
        self.made.borrow_mut().push(place);
        self.put(cluster, &object("v1", "ServiceAccount", Some(name), ACCOUNT)).await.map(drop)
    }

    async fn delete_namespace(&self, cluster: &Cluster) -> Result<()> {
        let get = async || cluster.get(&self.namespace()).await;
        if get().await?.is_some_and(|namespace| namespace["metadata"]["deletionTimestamp"].is_null()) {
            cluster.request("DELETE", &self.namespace(), None).await?;
        }
        retry::until(WAIT, get, |left| left.as_ref().map(|_| format!("{} is still being deleted", self.namespace())))
            .await
    }

    fn path(&self, object: &Value) -> String {
        let group = if object["apiVersion"] == "v1" { "/api/v1" } else { "/apis/cilium.io/v2" };
        let kind_and_name = key(object).to_lowercase().replacen("policy/", "policie/", 1).replacen('/', "s/", 1);
        format!("{group}/namespaces/{}/{kind_and_name}", self.options.test_namespace())
    }

    async fn put(&self, cluster: &Cluster, object: &Value) -> Result<Value> {
        let path = format!("{}?fieldManager=causeway-chaos&force=true", self.path(object));
        let applied = cluster.request("PATCH", &path, Some(("application/apply-patch+yaml", object))).await?;
        applied.with_context(|| format!("context {} does not have {}", cluster.context, self.path(object)))
    }

    /// The pod does nothing. Its node's helper sends and receives in its network namespace, and ends it.
    async fn run_pod(&self, layout: &Layout, run: &str, node: NodeId, mut pod: Value) -> Result<Vec<IpAddr>> {
        let (cluster, image) = (&self.clusters[self.nodes[node].0], &self.nodes[node].1);
        let is_helper = pod["metadata"]["labels"]["role"] == "helper";
        let rights = match is_helper {
            true => json!({"privileged": true, "runAsUser": 0}),
            false => json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}),
        };
        pod["spec"] = json!({
            "nodeName": layout.nodes[node].name, "hostPID": is_helper, "hostNetwork": is_helper,
            "serviceAccountName": ACCOUNT, "automountServiceAccountToken": false,
            "restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "tolerations": [{"operator": "Exists"}],
            "containers": [{
                "name": "main", "image": image, "imagePullPolicy": "IfNotPresent", "securityContext": rights,
                "command": ["causeway", "chaos", "idle", run, pod["metadata"]["name"]],
            }],
        });
        self.put(cluster, &pod).await?;
        let get = async || cluster.get(&self.path(&pod)).await?.context("it was deleted");
        retry::until(WAIT, get, kubernetes::not_running).await.with_context(|| format!("start {}", key(&pod)))?;
        Ok(ips(items(&get().await?["status"]["podIPs"]).map(|entry| &entry["ip"])))
    }
}

impl Site for Kubernetes<'_> {
    async fn survey(&mut self) -> Result<Vec<Node>> {
        let mut nodes: Vec<Node> = Vec::new();
        for (place, cluster) in self.clusters.iter().enumerate() {
            let name = cluster.config().await?["data"]["cluster-name"].as_str().unwrap_or("default").to_owned();
            ensure!(nodes.iter().all(|node| node.cluster != name), "both contexts lead to a cluster named {name}");
            let cordoned = cluster.list("/api/v1/nodes?fieldSelector=spec.unschedulable%3Dtrue").await?;
            let mut found: BTreeMap<String, (Node, Value)> = BTreeMap::new();
            for object in cluster.list(&format!("{}?{PART_OF}", cluster.path("pods"))).await? {
                let (pod, components) = (Pod::of(&object), components(&object));
                if components.is_empty() || object["status"]["phase"] != "Running" {
                    continue;
                }
                let empty = Node {
                    cluster: name.clone(),
                    name: pod.node.clone(),
                    components: BTreeSet::new(),
                    is_usable: false,
                };
                let (node, image) = found.entry(pod.node.clone()).or_insert((empty, Value::Null));
                if components.contains(&Component::Agent) {
                    node.is_usable = pod.is_ready && !cordoned.iter().any(|it| it["metadata"]["name"] == pod.node);
                    image.clone_from(&object["spec"]["containers"][0]["image"]);
                }
                node.components.extend(components);
            }
            found.retain(|_, (node, _)| node.components.contains(&Component::Agent));
            ensure!(
                !found.is_empty(),
                "no agent runs in namespace {} of context {}",
                cluster.namespace,
                cluster.context
            );
            for (node, image) in found.into_values() {
                nodes.push(node);
                self.nodes.push((place, image));
            }
        }
        Ok(nodes)
    }

    async fn clear(&self, layout: &Layout) -> Result<(Vec<String>, BTreeSet<NodeId>)> {
        let (mut removed, mut nodes) = (Vec::new(), layout.taking_part());
        for (place, cluster) in self.clusters.iter().enumerate() {
            if self.has_namespace(cluster).await? {
                let pods = cluster.pods(self.options.test_namespace(), OWNER).await?;
                let had_pod = |id: &NodeId| {
                    self.nodes[*id].0 == place && pods.iter().any(|pod| pod.node == layout.nodes[*id].name)
                };
                nodes.extend((0..layout.nodes.len()).filter(had_pod));
                self.delete_namespace(cluster).await?;
                removed.push(format!("{}: namespace {}", cluster.context, self.options.test_namespace()));
            }
        }
        Ok((removed, nodes))
    }

    async fn start_helpers(&self, layout: &Layout, run: &str, nodes: &BTreeSet<NodeId>) -> Result<Helpers> {
        for place in 0..self.clusters.len() {
            self.make_namespace(place).await?;
        }
        let (namespace, name) = (self.options.test_namespace(), |node| format!("helper-{node}"));
        try_join_all(nodes.iter().map(|node| self.run_pod(layout, run, *node, objects::pod(namespace, &name(node)))))
            .await?;
        let mut helpers = Helpers::new();
        for node in nodes {
            let cluster = &self.clusters[self.nodes[*node].0];
            let Attached { stdin, stdout, stderr, process } =
                cluster.attach(namespace, &name(node), &["causeway", "chaos", "helper"]).await?;
            helpers.insert(*node, Connection::new(&layout.nodes[*node].name, stdin, stdout, stderr, process));
        }
        Ok(helpers)
    }

    async fn apply(&self, layout: &Layout, run: &str, _: &Helpers, objects: &[(Place, Value)]) -> Result<Addresses> {
        let apply = async |(place, object): &(Place, Value)| {
            let ips = match place {
                Place::Node(node) => self.run_pod(layout, run, *node, object.clone()).await?,
                Place::FirstCluster => ips(items(&self.put(&self.clusters[0], object).await?["spec"]["clusterIPs"])),
                Place::AllClusters => try_join_all(self.clusters.iter().map(|cluster| self.put(cluster, object)))
                    .await
                    .map(|_| Vec::new())?,
            };
            anyhow::Ok((key(object), ips))
        };
        Ok(try_join_all(objects.iter().map(apply)).await?.into_iter().collect())
    }

    async fn remove(&self) -> Result<()> {
        let made = self.made.take();
        join_all(made.iter().map(|place| self.delete_namespace(&self.clusters[*place]))).await.into_iter().collect()
    }
}

fn components(pod: &Value) -> Vec<Component> {
    let has_mirror = items(&pod["spec"]["containers"]).any(|container| container["name"] == "kvstoremesh");
    match pod["metadata"]["labels"]["k8s-app"].as_str().unwrap_or_default() {
        "causeway" => vec![Component::Agent],
        "causeway-operator" => vec![Component::Operator],
        "causeway-store" => vec![Component::Store],
        "clustermesh-apiserver" if has_mirror => vec![Component::ApiServer, Component::Mirror],
        "clustermesh-apiserver" => vec![Component::ApiServer],
        _ => Vec::new(),
    }
}

fn ips<'a>(values: impl Iterator<Item = &'a Value>) -> Vec<IpAddr> {
    values.filter_map(|value| value.as_str()?.parse().ok()).collect()
}

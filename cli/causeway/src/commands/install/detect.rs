//! Finds the Helm values that a cluster needs. What the user has given is never looked for.

use std::net::Ipv4Addr;

use anyhow::Result;
use cli_support::kubernetes::{Cluster, items, service_ranges};
use model::{ClusterName, Prefix};
use serde_json::{Value, json};

/// Distributions whose runtime looks elsewhere for plugins: a label of their nodes, their name, `cni.binPath` and
/// `cni.confPath`.
const CNI_PATHS: [(&str, &str, &str, &str); 3] = [
    ("cloud.google.com/gke-nodepool", "GKE", "/home/kubernetes/bin", "/etc/cni/net.d"),
    (
        "microk8s.io/cluster",
        "MicroK8s",
        "/var/snap/microk8s/current/opt/cni/bin",
        "/var/snap/microk8s/current/args/cni-network",
    ),
    ("node.openshift.io/os_id", "OpenShift", "/var/lib/cni/bin", "/var/run/multus/cni/net.d"),
];

/// What a cluster shows of itself.
#[derive(Default)]
pub(super) struct Facts {
    /// The name of the cluster in the kubeconfig file.
    name: String,
    nodes: Vec<Value>,
    /// Those of kube-system, as the next.
    daemon_sets: Vec<Value>,
    pods: Vec<Value>,
    service_ranges: Vec<Prefix>,
}

/// Values, and a sentence that says why.
type Found = (Value, String);

pub(super) fn values(facts: &Facts, given: &Value) -> Vec<Found> {
    let is_open = |pointer: &str| given.pointer(pointer).is_none();
    let mut found = Vec::new();
    if let Some(name) = cluster_name(&facts.name).filter(|_| is_open("/cluster/name")) {
        found.push((json!({"cluster": {"name": name.as_str()}}), format!("The cluster's name is {name}")));
    }
    let has_proxy = facts.has_kube_proxy();
    if is_open("/kubeProxyReplacement") {
        let why =
            if has_proxy { "kube-proxy runs, and stays in use" } else { "No kube-proxy runs: Causeway replaces it" };
        found.push((json!({"kubeProxyReplacement": !has_proxy}), why.to_owned()));
    }
    // Without kube-proxy, nothing serves the API server's Service until the agents run.
    let is_replaced = [json!(true), json!("true"), json!("strict")].contains(&given["kubeProxyReplacement"]);
    if (is_replaced || !has_proxy) && is_open("/k8sServiceHost") && is_open("/k8s/apiServerURLs") {
        found.push((json!({"k8sServiceHost": "auto"}), "Agents reach the API server at its own address".to_owned()));
    }
    if is_open("/ipam") {
        found.extend(facts.pod_ranges(given["cluster"]["id"].as_u64().unwrap_or(0)));
    }
    let is_there = |label: &str| facts.nodes.iter().any(|node| !node["metadata"]["labels"][label].is_null());
    if let Some((_, name, bin, conf)) = CNI_PATHS.iter().find(|it| is_open("/cni/binPath") && is_there(it.0)) {
        found
            .push((json!({"cni": {"binPath": bin, "confPath": conf}}), format!("{name} has its CNI plugins in {bin}")));
    }
    if facts.nodes.len() == 1 && is_open("/operator/replicas") {
        found.push((json!({"operator": {"replicas": 1}}), "One node has room for one operator".to_owned()));
    }
    found
}

/// EKS and GKE put the account and the region before the name.
fn cluster_name(in_kubeconfig: &str) -> Option<ClusterName> {
    let separators: &[char] = if in_kubeconfig.starts_with("gke_") { &['_'] } else { &['/'] };
    let name = in_kubeconfig.rsplit(separators).next()?.to_lowercase();
    let name: String = name.chars().map(|it| if it.is_ascii_alphanumeric() { it } else { '-' }).collect();
    ClusterName::try_new(name[..name.len().min(ClusterName::MAX_LEN)].trim_matches('-')).ok()
}

// === impl Facts ===

impl Facts {
    pub(super) async fn read(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            name: cluster.name.clone(),
            nodes: cluster.list("/api/v1/nodes").await?,
            daemon_sets: cluster.list("/apis/apps/v1/namespaces/kube-system/daemonsets").await?,
            pods: cluster.list("/api/v1/namespaces/kube-system/pods").await?,
            service_ranges: service_ranges(cluster).await?,
        })
    }

    /// It is a DaemonSet with kubeadm, a static pod on RKE2 and GKE, and a part of the node's own process on k3s and MicroK8s.
    fn has_kube_proxy(&self) -> bool {
        let is_named = |object: &Value| object["metadata"]["name"].as_str().is_some_and(|it| it.contains("kube-proxy"));
        // People turn it off by a selector that no node matches.
        let has_nodes = |set: &Value| {
            let selector = set["spec"]["template"]["spec"]["nodeSelector"].as_object().into_iter().flatten();
            let fits = |node: &Value| selector.clone().all(|(key, value)| node["metadata"]["labels"][key] == *value);
            self.nodes.is_empty() || self.nodes.iter().any(fits)
        };
        let k3s = || self.nodes.iter().filter_map(|node| node["metadata"]["annotations"]["k3s.io/node-args"].as_str());
        self.daemon_sets.iter().any(|set| is_named(set) && has_nodes(set))
            || self.pods.iter().any(is_named)
            || k3s().next().is_some() && !k3s().any(|args| args.contains("disable-kube-proxy"))
            || self.nodes.iter().any(|node| !node["metadata"]["labels"]["microk8s.io/cluster"].is_null())
    }

    fn pod_ranges(&self, id: u64) -> Option<Found> {
        let prefix = |text: &Value| text.as_str()?.parse::<Prefix>().ok();
        let given: Vec<Prefix> =
            self.nodes.iter().flat_map(|it| items(&it["spec"]["podCIDRs"])).filter_map(prefix).collect();
        if !given.is_empty() {
            let mut values = json!({"ipam": {"mode": "kubernetes"}});
            if given.iter().any(|range| !range.is_ipv4()) {
                values["ipv6"]["enabled"] = true.into();
            }
            return Some((values, "Pods get the ranges that Kubernetes has given to the Nodes".to_owned()));
        }
        let addresses = self.nodes.iter().flat_map(|node| items(&node["status"]["addresses"]));
        let taken: Vec<_> =
            addresses.filter_map(|it| prefix(&it["address"])).chain(self.service_ranges.clone()).collect();
        let range = |first, second| Prefix::try_new(Ipv4Addr::new(first, second, 0, 0).into(), 16).ok();
        let is_free = |range: &Prefix| !taken.iter().any(|other| range.covers(*other) || other.covers(*range));
        let usual = range(10, u8::try_from(id).ok()?).filter(|usual| !is_free(usual))?;
        let others = (128..=255).rev().filter_map(|it| range(10, it)).chain((16..32).filter_map(|it| range(172, it)));
        let free = others.into_iter().find(is_free)?;
        let values = json!({"ipam": {"operator": {"clusterPoolIPv4PodCIDRList": [free.to_string()]}}});
        Some((values, format!("Pods get {free}, because nodes or Services have addresses of {usual}")))
    }
}

#[cfg(test)]
mod tests;

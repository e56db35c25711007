//! Reads what Causeway's installation in a Kubernetes cluster says of itself.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use certificates::Details;
use cli_support::kubernetes::{Cluster, Pod, items, secret_text, service_ranges};
use model::{ClusterName, ClusterOptions};
use peering::Facts;
use serde_json::Value;

use super::values::Access;
use crate::facts;

/// The name of the API server's Deployment and Service.
pub(super) const API_SERVER: &str = "clustermesh-apiserver";

/// Causeway in one cluster.
pub(in super::super) struct Installation {
    pub(in super::super) cluster: Cluster,
    pub(super) facts: Facts,
    /// The labels of one of its nodes.
    pub(super) node_labels: Value,
    pub(super) release_name: String,
}

// === impl Installation ===

impl Installation {
    pub(in super::super) async fn read(cluster: Cluster) -> Result<Self> {
        let config = cluster.config().await?;
        let options: BTreeMap<String, String> = serde_json::from_value(config["data"].clone()).unwrap_or_default();
        let mut facts =
            facts::of_options(&options).with_context(|| format!("context {}: causeway-config", cluster.context))?;
        facts.options = Some(ClusterOptions::of_agent(&options));
        let nodes = cluster.list("/api/v1/nodes").await?;
        for node in &nodes {
            let internal = items(&node["status"]["addresses"]).filter(|address| address["type"] == "InternalIP");
            internal.for_each(|address| facts::add(&mut facts, address["address"].as_str(), None));
            if options.get("ipam").is_some_and(|mode| mode == "kubernetes") {
                items(&node["spec"]["podCIDRs"]).for_each(|range| facts::add(&mut facts, None, range.as_str()));
            }
        }
        facts.services = service_ranges(&cluster).await?;
        let node_labels = nodes.first().map(|node| node["metadata"]["labels"].clone()).unwrap_or_default();
        Ok(Self { release_name: cli_support::kubernetes::release_name(&config), cluster, facts, node_labels })
    }

    pub(super) fn name(&self) -> &ClusterName {
        &self.facts.own.name
    }

    /// The API server's Service.
    pub(super) async fn service(&self) -> Result<Value> {
        let service = self.cluster.get(&format!("{}/{API_SERVER}", self.cluster.path("services"))).await?;
        let name = self.name();
        service.with_context(|| {
            format!("cluster {name} has no API server: run `causeway clustermesh enable {}`", self.cluster.flags())
        })
    }

    /// Where other clusters reach the API server.
    pub(super) async fn access(&self) -> Result<Access> {
        let service = self.service().await?;
        let number =
            |field: &str| service["spec"]["ports"][0][field].as_u64().and_then(|port| u16::try_from(port).ok());
        let (mut hosts, port): (Vec<String>, _) = match service["spec"]["type"].as_str().unwrap_or_default() {
            // The API server listens on this port of its own node, so the way needs no kube-proxy.
            "NodePort" => (self.api_servers().await?.into_iter().map(|pod| pod.host_ip).collect(), number("nodePort")),
            "LoadBalancer" => (balancer_addresses(&service).await?, number("port")),
            kind => bail!(
                "other clusters cannot reach a Service of type {kind}: give its address with --source-endpoint or --destination-endpoint"
            ),
        };
        hosts.retain(|host| host.parse::<IpAddr>().is_ok());
        hosts.sort();
        hosts.dedup();
        ensure!(!hosts.is_empty(), "the Service {API_SERVER} of {} has no address yet", self.name());
        Ok(Access { hosts, port: port.context("its Service has no port")? })
    }

    /// Fails unless all replicas of the API server are ready and current.
    pub(super) async fn check_api_server(&self) -> Result<()> {
        let deployment = self.deployment().await?.with_context(|| format!("there is no Deployment {API_SERVER}"))?;
        let (wanted, status) = (&deployment["spec"]["replicas"], &deployment["status"]);
        let is_current = status["observedGeneration"] == deployment["metadata"]["generation"];
        let is_ready =
            is_current && ["replicas", "updatedReplicas", "readyReplicas"].iter().all(|count| status[count] == *wanted);
        let ready = status["readyReplicas"].as_u64().unwrap_or(0);
        ensure!(
            is_ready,
            "Deployment {API_SERVER} of {} is not rolled out: {ready} of {wanted} replicas are ready",
            self.name()
        );
        Ok(())
    }

    /// Fails while agents are being replaced.
    pub(super) async fn check_agents(&self) -> Result<()> {
        let path = format!("/apis/apps/v1/namespaces/{}/daemonsets/causeway", self.cluster.namespace);
        let set = self.cluster.get(&path).await?.context("there is no DaemonSet causeway")?;
        let status = &set["status"];
        let is_current = status["observedGeneration"] == set["metadata"]["generation"];
        let is_ready = ["updatedNumberScheduled", "numberReady"]
            .iter()
            .all(|count| status[count] == status["desiredNumberScheduled"]);
        ensure!(is_current && is_ready, "DaemonSet causeway of {} is not rolled out", self.name());
        Ok(())
    }

    /// The pods with a mirror; `None` if the cluster has none.
    pub(in super::super) async fn mirrors(&self) -> Result<Option<Vec<Pod>>> {
        let deployment = self.deployment().await?.unwrap_or_default();
        let has_mirror =
            items(&deployment["spec"]["template"]["spec"]["containers"]).any(|one| one["name"] == "kvstoremesh");
        Ok(if has_mirror { Some(self.api_servers().await?) } else { None })
    }

    /// The authority of the API server's certificate. During a rotation its predecessor follows.
    pub(super) async fn authorities(&self) -> Result<Vec<Details>> {
        let secret = self.cluster.secret("clustermesh-apiserver-server-cert").await?.unwrap_or_default();
        let found = Details::all(&secret_text(&secret, "ca.crt").unwrap_or_default());
        ensure!(!found.is_empty(), "the Secret clustermesh-apiserver-server-cert of {} has no ca.crt yet", self.name());
        Ok(found)
    }

    async fn api_servers(&self) -> Result<Vec<Pod>> {
        self.cluster.pods(&self.cluster.namespace, &format!("k8s-app={API_SERVER}")).await
    }

    async fn deployment(&self) -> Result<Option<Value>> {
        self.cluster.get(&format!("/apis/apps/v1/namespaces/{}/deployments/{API_SERVER}", self.cluster.namespace)).await
    }
}

/// The addresses of a load balancer. A name is looked up, because the API server's certificate does not have it.
async fn balancer_addresses(service: &Value) -> Result<Vec<String>> {
    let mut addresses = Vec::new();
    for ingress in items(&service["status"]["loadBalancer"]["ingress"]) {
        match (ingress["ip"].as_str(), ingress["hostname"].as_str()) {
            (Some(address), _) => addresses.push(address.to_owned()),
            (None, Some(name)) => {
                let found = tokio::net::lookup_host((name, 0)).await.with_context(|| format!("look up {name}"))?;
                addresses.extend(found.map(|address| address.ip().to_string()));
            }
            (None, None) => {}
        }
    }
    Ok(addresses)
}

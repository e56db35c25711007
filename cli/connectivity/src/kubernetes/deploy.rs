//! Chooses nodes, and deploys the pods and Services of the tests on them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use api::paths;
use cli_support::kubernetes::{Cluster, Pod, not_running};
use cli_support::retry;
use serde_json::{Value, json};

use super::super::objects::{self, namespace_of, object};
use super::super::options::Options;
use super::super::probe::{Batch, Outcome, Probe};
use super::super::site::Site;
use super::super::topology::{Party, Role, Service, Topology, health_port, serves_ingress};
use super::{Clusters, create, path};

impl Clusters {
    pub(super) async fn deploy_test(&mut self, options: &Options) -> Result<Topology> {
        let mut topology = Topology { external_port: options.external_port, ..Topology::default() };
        let own = usable_agents(&self.clusters[0], options).await?;
        let second = own.get(1).filter(|_| !options.single_node);
        let mut places: Vec<_> =
            [Role::Client, Role::Client2, Role::Foreign, Role::Echo].map(|role| (role, false, own[0].clone())).into();
        places.extend(second.map(|agent| (Role::Client3, false, agent.clone())));
        match (self.clusters.get(1), second) {
            (Some(remote), _) => places.push((Role::OtherEcho, true, usable_agents(remote, options).await?.remove(0))),
            (None, Some(agent)) => places.push((Role::OtherEcho, false, agent.clone())),
            (None, None) => topology.remarks.push("one node is used, so no traffic between nodes is tested".to_owned()),
        }
        for cluster in &self.clusters {
            for name in self.namespaces() {
                let mut namespace = object("v1", "Namespace", &name, &self.namespace);
                // Pings need NET_RAW, which no stricter level allows.
                namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = "privileged".into();
                create(cluster, &namespace).await?;
            }
        }
        let mut pods = Vec::new();
        for (role, is_remote, agent) in &places {
            self.agents.insert((*is_remote, agent.node.clone()), agent.clone());
            pods.push(self.create_pod(&self.clusters[usize::from(*is_remote)], *role, agent, options).await?);
        }
        for ((role, is_remote, agent), pod) in places.iter().zip(pods) {
            let cluster = &self.clusters[usize::from(*is_remote)];
            let get = async || cluster.get(&path(&pod)).await?.context("it was deleted");
            retry::until(options.ready_timeout, get, not_running)
                .await
                .with_context(|| format!("start pod {}", role.name()))?;
            let ips = get().await?["status"]["podIPs"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|entry| ip(&entry["ip"]))
                .collect();
            topology.parties.push(Party { is_remote: *is_remote, ..Party::pod(*role, "", &agent.node, ips) });
        }
        let mut settings = Vec::new();
        let mut has_envoy = true;
        for party in [false, true]
            .iter()
            .filter_map(|is_remote| topology.parties.iter().find(|party| party.is_remote == *is_remote))
        {
            settings.push(self.ask::<BTreeMap<String, String>>(party, paths::OPTIONS).await?);
            has_envoy &= self.ask::<api::Config>(party, paths::CONFIG).await?.envoy;
        }
        let setting = |cluster: usize, name: &str| settings[cluster].get(name).map_or("", String::as_str);
        for party in &mut topology.parties {
            setting(party.is_remote.into(), "cluster-name").clone_into(&mut party.cluster);
        }
        topology.has_network_policies =
            (0..settings.len()).all(|cluster| setting(cluster, "enable-k8s-networkpolicy") != "false");
        topology.has_envoy = has_envoy;
        topology.has_authentication =
            (0..settings.len()).all(|cluster| setting(cluster, "mesh-auth-mutual-enabled") == "true");
        topology.has_host_firewall = setting(0, "enable-host-firewall") == "true";
        if let Some(agent) = second.filter(|_| setting(0, "enable-egress-gateway") == "true") {
            // In some clouds it differs from the node's name.
            let node = self.clusters[0].get(&format!("/api/v1/nodes/{}", agent.node)).await?.unwrap_or_default();
            topology.gateway_hostname =
                node["metadata"]["labels"]["kubernetes.io/hostname"].as_str().map(str::to_owned);
        }
        topology.health_port = health_port(|name| setting(0, name));
        topology.has_service_proxy =
            setting(0, "kube-proxy-replacement") == "true" || self.runs_kube_proxy(&topology, options).await?;
        for (role, is_remote, _) in places.iter().filter(|(role, ..)| role.is_echo()) {
            let has_node_port = !is_remote && topology.has_service_proxy;
            topology.services.push(self.create_service(*role, *is_remote, has_node_port).await?);
            if has_envoy && serves_ingress(|name| setting(0, name)) {
                let mut ingress = self.create_ingress(*role, options).await?;
                ingress.node_port.take_if(|_| setting(0, "kube-proxy-replacement") != "true");
                topology.ingresses.push(ingress);
            }
            if *role == Role::OtherEcho && !is_remote {
                topology.load_balancer_ips = self.create_load_balancer().await?;
            }
        }
        let external = [Role::External, Role::OtherExternal].into_iter().zip(options.external());
        topology.parties.extend(external.map(|(role, ip)| Party::external(role, vec![ip], false)));
        Ok(topology)
    }

    /// The pod has the image of the node's agent, so nothing has to be pulled.
    async fn create_pod(&self, cluster: &Cluster, role: Role, agent: &Pod, options: &Options) -> Result<Value> {
        let mut account = object("v1", "ServiceAccount", role.name(), &self.namespace);
        account["metadata"]["namespace"] = namespace_of(role, &self.namespace).into();
        create(cluster, &account).await?;
        let agent_pod = cluster.get(&format!("{}/{}", cluster.path("pods"), agent.name)).await?.unwrap_or_default();
        let image = options.image.as_deref().or(agent_pod["spec"]["containers"][0]["image"].as_str());
        let external: Vec<_> = options.external().into_iter().filter(|ip| options.has_family(*ip)).collect();
        let mut pod = objects::pod(role, &self.namespace, &external);
        pod["spec"]["nodeName"] = agent.node.as_str().into();
        pod["spec"]["containers"][0]["image"] = image.with_context(|| format!("pod {} is gone", agent.name))?.into();
        pod["spec"]["containers"][0]["imagePullPolicy"] = "IfNotPresent".into();
        create(cluster, &pod).await
    }

    /// Some distributions run it outside of any pod, but its health port is always the same.
    async fn runs_kube_proxy(&self, topology: &Topology, options: &Options) -> Result<bool> {
        let node = Party { role: Role::Node, ..topology.find(Role::Client).context("there is no client")?.clone() };
        let probes = vec![Probe::Connect(([127, 0, 0, 1], 10_256).into())];
        let (connect_timeout, request_timeout) = (options.connect_timeout, options.request_timeout);
        let batch = Batch { probes, connect_timeout, request_timeout, external: Vec::new() };
        Ok(self.probe(&node, batch).await? == [Outcome::Passed])
    }

    /// Its class keeps clouds from making one. It gets addresses that are reserved for documentation, and nothing announces them.
    async fn create_load_balancer(&self) -> Result<Vec<IpAddr>> {
        let mut service = objects::service("echo-load-balancer", Role::OtherEcho, &self.namespace, false);
        for (field, value) in [
            ("type", json!("LoadBalancer")),
            ("loadBalancerClass", json!(objects::OWNER)),
            ("externalTrafficPolicy", json!("Local")),
            ("allocateLoadBalancerNodePorts", json!(false)),
            ("ipFamilyPolicy", json!("PreferDualStack")),
        ] {
            service["spec"][field] = value;
        }
        let spec = create(&self.clusters[0], &service).await?["spec"].take();
        let host: u8 = rand::random_range(1..255);
        let in_family = |cluster_ip: IpAddr| match cluster_ip {
            IpAddr::V4(_) => IpAddr::from([192, 0, 2, host]),
            IpAddr::V6(_) => [0x2001, 0xdb8, 0xca05, 0, 0, 0, 0, host.into()].into(),
        };
        let ips: Vec<_> = spec["clusterIPs"].as_array().into_iter().flatten().filter_map(ip).map(in_family).collect();
        let ingress: Vec<_> = ips.iter().map(|ip| json!({"ip": ip})).collect();
        let status = json!({"status": {"loadBalancer": {"ingress": ingress}}});
        let patch = Some(("application/merge-patch+json", &status));
        self.clusters[0].request("PATCH", &format!("{}/status", path(&service)), patch).await?;
        Ok(ips)
    }

    /// The Service of a remote pod is global, and is in both clusters.
    async fn create_service(&self, backend: Role, is_global: bool, has_node_port: bool) -> Result<Service> {
        let mut service = objects::service(backend.name(), backend, &self.namespace, is_global);
        service["spec"]["ipFamilyPolicy"] = "PreferDualStack".into();
        service["spec"]["type"] = if has_node_port { "NodePort" } else { "ClusterIP" }.into();
        if let Some(remote) = self.clusters.get(1).filter(|_| is_global) {
            create(remote, &service).await?;
        }
        Ok(service_of(backend, &create(&self.clusters[0], &service).await?))
    }

    async fn create_ingress(&self, backend: Role, options: &Options) -> Result<Service> {
        create(&self.clusters[0], &objects::ingress(backend.name(), &self.namespace)).await?;
        let service = objects::service(&objects::ingress_service(backend.name()), backend, &self.namespace, false);
        let get =
            async || self.clusters[0].get(&path(&service)).await?.context("the operator has not made its Service");
        retry::until(options.ready_timeout, get, |_| None)
            .await
            .with_context(|| format!("make the Ingress {}", backend.name()))?;
        Ok(service_of(backend, &get().await?))
    }
}

fn service_of(backend: Role, object: &Value) -> Service {
    let ips = object["spec"]["clusterIPs"].as_array().into_iter().flatten().filter_map(ip).collect();
    let node_port = object["spec"]["ports"][0]["nodePort"].as_u64().and_then(|port| port.try_into().ok());
    Service { name: backend.name(), backend, ips, node_port }
}

/// The ready agents of the nodes that may get pods, by node. There is at least one.
async fn usable_agents(cluster: &Cluster, options: &Options) -> Result<Vec<Pod>> {
    let nodes = cluster.list("/api/v1/nodes").await?;
    let is_selected =
        |node: &Value| options.node_selector.iter().all(|(key, value)| node["metadata"]["labels"][key] == *value);
    let is_usable = |name: &str| {
        nodes
            .iter()
            .any(|node| node["metadata"]["name"] == name && node["spec"]["unschedulable"] != true && is_selected(node))
    };
    let mut agents = cluster.agents().await?;
    agents.retain(|agent| agent.is_ready && is_usable(&agent.node));
    agents.sort_by(|one, other| one.node.cmp(&other.node));
    let Cluster { context, namespace, .. } = cluster;
    ensure!(
        !agents.is_empty(),
        "context {context} has no schedulable node that fits --node-selector \
         and has a ready agent in namespace {namespace}"
    );
    Ok(agents)
}

fn ip(value: &Value) -> Option<IpAddr> {
    value.as_str()?.parse().ok()
}

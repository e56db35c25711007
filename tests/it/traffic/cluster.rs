//! Two nodes, three pods, and a host outside that has no route to pods.

use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::{Cgroup, Mesh, Metrics, Plan, PodSpec, Tapped, wait_until};

use super::peer::{PORT, Peer};
use super::site::Site;
use crate::capture::Capture;
use crate::steps::Steps;

/// Among the flags, this gives the agents a cgroup of the test for the sockets that they balance.
pub(super) const OWN_CGROUP: &str = "--cgroup-root";

/// It leads to the pod `near`.
pub(super) const HOST_PORT: u16 = 8443;

/// The addresses of load balancers. The host outside routes them to the first node.
pub(super) const BALANCERS: [&str; 2] = ["203.0.113.0/24", "2001:db8::/64"];

pub(super) struct Cluster {
    /// It listens if the agents start with encryption.
    pub(super) capture: Capture,
    /// Pods on the first node. Each pod has its name as the label `app`; `near` and `far` also have `tier=web`.
    pub(super) client: Peer,
    pub(super) near: Peer,
    /// A pod on the second node.
    pub(super) far: Peer,
    pub(super) nodes: [Peer; 2],
    pub(super) outside: Peer,
    /// Networks that tests connect to nodes.
    pub(super) sites: Vec<Site>,
    /// Web servers that a stage has started for the steps after it.
    pub(super) servers: Vec<testbed::http::Server>,
    pub(super) mesh: Mesh,
    ip_masq_file: PathBuf,
    services: Cell<u16>,
    _cgroup: Option<Cgroup>,
    _folder: tempfile::TempDir,
}

/// A Service with one port for TCP and UDP.
pub(super) struct Service {
    pub(super) name: String,
    pub(super) cluster_ip: SocketAddr,
    pub(super) node_port: u16,
    /// The address of its load balancer, if its type says so.
    pub(super) balancer: SocketAddr,
}

impl Cluster {
    pub(super) fn start(flags: &[&str]) -> Result<Self> {
        Self::start_with(false, flags)
    }

    /// With `kubernetes`, Services are objects of an API server.
    pub(super) fn start_with(kubernetes: bool, flags: &[&str]) -> Result<Self> {
        Self::start_nodes(2, kubernetes, flags)
    }

    /// Further nodes have no pods. Each node gets a default route, and there are so many sites.
    pub(super) fn with_sites(nodes: u8, sites: u8, flags: &[&str]) -> Result<Self> {
        let mut cluster = Self::start_nodes(nodes, false, flags)?;
        let [via4, via6] = [false, true].map(|ipv6| cluster.outside.ip(ipv6));
        for node in &cluster.mesh.cluster("east")?.nodes {
            let script = format!(
                "sysctl -qw net.ipv6.conf.default.accept_dad=0; ip route add default via {via4}; ip route add default via {via6}"
            );
            testbed::run(&node.netns, &["sh", "-ec", &script])?;
        }
        cluster.sites = (1..=sites).map(|number| Site::new(&mut cluster.mesh, number)).collect::<Result<_>>()?;
        Ok(cluster)
    }

    fn start_nodes(nodes: u8, kubernetes: bool, flags: &[&str]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let ip_masq_file = folder.path().join("ip-masq-agent");
        std::fs::write(&ip_masq_file, "nonMasqueradeCIDRs: []")?;
        let file = format!("--ip-masq-agent-config-path={}", ip_masq_file.display());
        let cgroup = flags.contains(&OWN_CGROUP).then(Cgroup::enter).transpose()?;
        let with_value = |flag: &&str| match &cgroup {
            Some(cgroup) if *flag == OWN_CGROUP => format!("{flag}={}", cgroup.path().display()),
            _ => (*flag).to_owned(),
        };
        let agent_flags = flags.iter().chain(&["--enable-ip-masq-agent", &file]).map(with_value).collect();
        let usual = crate::plan(folder.path(), 1);
        let clusters = Plan::of_one_cluster(&usual.run_id, folder.path(), nodes).clusters;
        let is_for_both =
            |flag: &&&str| ["ingress", "gateway-api", "loadbalancer-l7"].iter().any(|part| flag.contains(part));
        let operator_flags = flags.iter().filter(is_for_both).map(ToString::to_string).collect();
        let mut mesh = crate::mesh(Plan { agent_flags, operator_flags, kubernetes, clusters, ..usual })?;
        let plan = mesh.cluster("east")?.clone();
        if let Some(api) = mesh.kubernetes.get("east") {
            api.request("POST", "/api/v1/namespaces", Some("metadata: {name: demo}"))?;
            api.request("POST", "/api/v1/namespaces/demo/serviceaccounts", Some("metadata: {name: default}"))?;
        }
        let mut pod = |node: usize, name, tier: &str| {
            let mut spec = PodSpec::new("demo", name, name);
            spec.labels.insert("tier".to_owned(), tier.to_owned());
            if name == "near" {
                // As the specification writes it, and as containerd does.
                let udp = json!({"HostPort": HOST_PORT, "ContainerPort": PORT, "Protocol": "udp", "HostIP": ""});
                spec.runtime_config = json!({"portMappings": [{"hostPort": HOST_PORT, "containerPort": PORT}, udp]});
            }
            if let Some(api) = mesh.kubernetes.get("east") {
                let object = json!({
                    "metadata": {"name": name, "labels": spec.labels},
                    "spec": {"nodeName": plan.nodes[node].name, "containers": [{"name": "main", "image": "none"}]},
                });
                api.request("POST", "/api/v1/namespaces/demo/pods", Some(&object.to_string()))?;
            }
            let pod = mesh.add_pod("east", node, spec)?;
            Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)])
        };
        let (client, near, far) = (pod(0, "client", "none")?, pod(0, "near", "web")?, pod(1, "far", "web")?);
        let capture = Capture::default();
        let has = |flag| flags.contains(&flag);
        if has("--enable-ipsec") && has("--routing-mode=native") {
            // That covers only what is between pods.
            let pods = [&client, &near, &far].into_iter().flat_map(|pod| [pod.ip(false), pod.ip(true)].map(Into::into));
            capture.listen(Tapped { nodes: Vec::new(), pods: pods.collect(), ..Tapped::of(&mesh.plan) })?;
        } else if has("--enable-ipsec") || has("--enable-wireguard") {
            capture.listen(Tapped::of(&mesh.plan))?;
        }
        let node =
            |name, plan: &testbed::NodePlan| Peer::start(name, &plan.netns, [plan.ipv4.into(), plan.ipv6.into()]);
        let nodes = [node("east-1", &plan.nodes[0])?, node("east-2", &plan.nodes[1])?];
        for node in &nodes {
            // For a second after a redirect, Linux would withhold the "port unreachable" by which tests see a refusal.
            node.run("sysctl -qw net.ipv4.icmp_ratemask=0")?;
        }
        let outside = Peer::start("outside", &plan.store_netns, [plan.store_ip.into(), "fd00:240::99".parse()?])?;
        let (via4, via6) = (nodes[0].ip(false), nodes[0].ip(true));
        outside.run(&format!(
            "ip address add fd00:240::99/64 dev eth0 nodad
             ip route add 203.0.113.0/24 via {via4}; ip route add 2001:db8::/64 via {via6}"
        ))?;
        for (from, ipv6) in [&client, &near, &nodes[0]].into_iter().flat_map(|from| [(from, false), (from, true)]) {
            wait_until("the nodes know each other's pods", SETTLE * 2, || from.connect(far.at(ipv6, PORT)))?;
        }
        // The first cluster IP is the API server's.
        let services = Cell::new(kubernetes.into());
        Ok(Self {
            capture,
            client,
            near,
            far,
            nodes,
            outside,
            sites: Vec::new(),
            servers: Vec::new(),
            mesh,
            ip_masq_file,
            services,
            _cgroup: cgroup,
            _folder: folder,
        })
    }

    /// Adds a Service for the pods with a label such as `app=far`. `more` has further fields of its spec, or `annotations`.
    pub(super) fn service(&self, ipv6: bool, label: &str, more: &Value) -> Result<Service> {
        let service = self.write_service(ipv6, label, more)?;
        // An agent may write a frontend before its selector has found the backends.
        let has_backends = !["", "app=nobody"].contains(&label);
        self.wait_for(&service, |backends| !has_backends || !backends.is_empty())?;
        Ok(service)
    }

    /// The same without waiting, for one whose cluster IP not every node serves.
    pub(super) fn write_service(&self, ipv6: bool, label: &str, more: &Value) -> Result<Service> {
        self.services.update(|number| number + 1);
        let number = self.services.get();
        let at = |v4, v6| if ipv6 { format!("[{v6}{number}]:80") } else { format!("{v4}{number}:80") }.parse();
        let (cluster_ip, balancer) = (at("10.96.0.", "fd96::")?, at("203.0.113.", "2001:db8::")?);
        let service = Service { name: format!("s{number}"), cluster_ip, balancer, node_port: 30_000 + number };
        let node_port = more.get("type").map(|_| service.node_port);
        let port = |name: &str| json!({"name": name, "protocol": name.to_uppercase(), "port": 80, "targetPort": PORT, "nodePort": node_port});
        let selector = label.split_once('=').map(|(key, value)| json!({key: value}));
        let mut spec = json!({"clusterIP": cluster_ip.ip(), "selector": selector, "ports": [port("tcp"), port("udp")]});
        more.as_object().into_iter().flatten().for_each(|(key, value)| spec[key] = value.clone());
        let annotations = spec.as_object_mut().and_then(|spec| spec.remove("annotations"));
        let object = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "demo", "name": service.name, "annotations": annotations},
            "spec": spec, "status": {"loadBalancer": {"ingress": [{"ip": balancer.ip()}]}},
        });
        match self.mesh.kubernetes.get("east") {
            Some(api) => {
                let mut object = object;
                object["spec"]["ipFamilies"] = json!([if ipv6 { "IPv6" } else { "IPv4" }]);
                api.apply("/api/v1/namespaces/demo/services", &object)?;
                if more["type"] == "LoadBalancer" {
                    api.apply_status("/api/v1/namespaces/demo/services", &object)?;
                }
            }
            None => self.mesh.manifests("east")?.write(&format!("{}.yaml", service.name), &object.to_string())?,
        }
        Ok(service)
    }

    /// Gives a Service without a selector this backend alone.
    pub(super) fn set_backend(&self, service: &Service, backend: SocketAddr) -> Result<()> {
        self.set_backends(service, &[(backend, json!({}))])
    }

    /// Likewise several, each with its conditions. Waits until the first gets the connections.
    pub(super) fn set_backends(&self, service: &Service, backends: &[(SocketAddr, Value)]) -> Result<()> {
        let backend = backends[0].0;
        let port = |name: &str| json!({"name": name, "protocol": name.to_uppercase(), "port": backend.port()});
        let pods = [(&self.client, "east-1"), (&self.near, "east-1"), (&self.far, "east-2")];
        let endpoint = |(backend, conditions): &(SocketAddr, Value)| {
            let node = pods.iter().find(|(pod, _)| pod.ip(backend.is_ipv6()) == backend.ip()).map(|(_, node)| node);
            json!({"addresses": [backend.ip()], "nodeName": node, "conditions": conditions})
        };
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {"namespace": "demo", "name": service.name, "labels": {"kubernetes.io/service-name": service.name}},
            "addressType": if backend.is_ipv6() { "IPv6" } else { "IPv4" },
            "endpoints": backends.iter().map(endpoint).collect::<Vec<_>>(), "ports": [port("tcp"), port("udp")],
        });
        match self.mesh.kubernetes.get("east") {
            Some(api) => drop(api.apply("/apis/discovery.k8s.io/v1/namespaces/demo/endpointslices", &slice)?),
            None => self.mesh.manifests("east")?.write(&format!("{}-slice.yaml", service.name), &slice.to_string())?,
        }
        self.wait_for(service, |backends| backends.contains(&backend))
    }

    /// Writes the one object of a kind that a test has.
    pub(super) fn apply(&self, version: &str, kind: &str, spec: &Value) -> Result<()> {
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": "demo", "name": "test"}, "spec": spec});
        self.mesh.manifests("east")?.write(&format!("{kind}.yaml"), &object.to_string())
    }

    pub(super) fn delete(&self, kind: &str) -> Result<()> {
        self.mesh.manifests("east")?.remove(&format!("{kind}.yaml"))
    }

    pub(super) fn write_ip_masq_file(&self, text: &str) -> Result<()> {
        let new = self.ip_masq_file.with_extension("new");
        std::fs::write(&new, text)?;
        Ok(std::fs::rename(&new, &self.ip_masq_file)?)
    }

    /// The address that a node has among its pods.
    pub(super) fn router(&self, node: &str, ipv6: bool) -> Result<IpAddr> {
        let plan = self.mesh.node(node)?;
        (if ipv6 { plan.range6 } else { plan.range4 }).hosts().nth(ipv6.into()).context("a range has addresses")
    }

    pub(super) fn restart_agent(&mut self, node: &str) -> Result<()> {
        self.mesh.agents.get_mut(node).context("the node has an agent")?.stop()?;
        self.mesh.restart(|parts| parts.agents.get_mut(node))
    }

    /// Returns when the agent is ready.
    pub(super) fn restart_first_agent_as(&mut self, words: Vec<String>) -> Result<()> {
        self.mesh.agents.get_mut("east-1").context("the node has an agent")?.stop()?;
        self.mesh.restart_agent_as("east-1", words)?;
        let node = self.mesh.node("east-1")?.clone();
        self.mesh.wait_ready(&node)?;
        ["ipcache", "frontends"].into_iter().try_for_each(|table| node.wait_for_kernel(table))
    }

    /// Those of the first node.
    pub(super) fn metrics(&self) -> Result<Metrics> {
        Metrics::of_agent(self.mesh.node("east-1")?)
    }

    pub(super) fn explains(&self, from: &Peer, to: SocketAddr, part: &str) -> Result<()> {
        self.shows(&format!("policy explain {} {} {}", from.ip(to.is_ipv6()), to.ip(), to.port()), part)
    }

    /// Runs a command on the first node.
    pub(super) fn causeway(&self, line: &str) -> Result<String> {
        self.mesh.causeway(self.mesh.node("east-1")?, &line.split(' ').collect::<Vec<_>>())
    }

    pub(super) fn shows(&self, line: &str, part: &str) -> Result<()> {
        wait_until(&format!("`{line}` shows {part:?}"), SETTLE * 2, || {
            let text = self.causeway(line).unwrap_or_else(|error| error.to_string());
            ensure!(text.contains(part), "{text}");
            Ok(())
        })
    }

    /// Waits until the kernels of all nodes have a Service, with backends for new connections as wanted.
    fn wait_for(&self, service: &Service, is_wanted: impl Fn(&[SocketAddr]) -> bool) -> Result<()> {
        let address = |value: &Value| {
            let port = u16::try_from(value["port"].as_u64()?).ok()?;
            Some(SocketAddr::new(value["ip"].as_str()?.parse().ok()?, port))
        };
        let is_ours = |row: &&Value| {
            address(&row["frontend-address"]) == Some(service.cluster_ip)
                && row["frontend-address"]["protocol"] == "UDP"
        };
        for node in &self.mesh.cluster("east")?.nodes {
            wait_until(&format!("{} knows {}", node.name, service.name), SETTLE, || {
                let rows = node.api("/v1/service")?;
                let row = rows.as_array().into_iter().flatten().find(is_ours).context("it has no such frontend")?;
                let backends = row["backend-addresses"].as_array().into_iter().flatten();
                let serves = |backend: &&Value| backend["state"] == "active" || backend["state"] == "terminating";
                ensure!(is_wanted(&backends.filter(serves).filter_map(address).collect::<Vec<_>>()), "{row}");
                Ok(())
            })?;
            node.wait_for_kernel("frontends")?;
        }
        Ok(())
    }
}

impl<'a> Steps<'a, Cluster> {
    /// A step that runs over IPv4, and then over IPv6. The second argument of its body says which.
    pub(super) fn in_both_families(self, name: &'a str, body: impl Fn(&Cluster, bool) -> Result<()> + 'a) -> Self {
        self.step(name, move |cluster| super::both_families(|ipv6| body(cluster, ipv6)))
    }
}

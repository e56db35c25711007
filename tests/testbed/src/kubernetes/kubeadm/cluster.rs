//! A cluster that kubeadm makes, with its control plane, kube-proxy and CoreDNS in pods.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::config;
use super::variant::{Family, Variant};
use crate::kubernetes::cluster::SETTLE;
use crate::kubernetes::node::Node;
use crate::kubernetes::tools::{CHART, program, target};
use crate::{ClusterPlan, Ledger, Network, Plan, process, wait_until};

const LOAD_BALANCERS: &str = "198.18.1.0/24";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Cluster {
    /// Also that of its context.
    pub(super) name: String,
    id: u32,
    pub(super) home: PathBuf,
    /// The network namespace of the nodes' router, which forwards nothing. All clients run there.
    pub(super) router: String,
    /// The first has the control plane.
    pub(super) nodes: Vec<Node>,
}

impl Cluster {
    /// The nodes have no pod network yet.
    pub(super) fn start(run: &Plan, plan: &ClusterPlan, variant: &Variant, ledger: &mut Ledger) -> Result<Self> {
        let (network, router6) = (Network::attach(run)?, format!("fd00:240::{}0", plan.id));
        // Tests take a source in the nodes' subnet for one that was not preserved.
        let routes = format!(
            "ip address add {router6}/64 dev eth0 nodad; ip address add 198.19.0.1/32 dev lo
             ip route add {LOAD_BALANCERS} dev eth0 src 198.19.0.1"
        );
        process::run(&plan.store_netns, &["sh", "-ec", &routes])?;
        let mut nodes = Vec::new();
        for node in &plan.nodes {
            network.check_sources(node, &[LOAD_BALANCERS])?;
            nodes.push(Node::start_for_kubeadm(
                node.clone(),
                &run.dir,
                variant.by_family(node.ipv4, node.ipv6),
                ledger,
            )?);
        }
        let (home, router) = (run.dir.join(&plan.name), plan.store_netns.clone());
        fs::create_dir_all(&home)?;
        let mut cluster = Self { name: plan.name.clone(), id: plan.id, home, router, nodes };
        for node in &mut cluster.nodes {
            wait_until("containerd runs", SETTLE, || match node.process.check() {
                Ok(()) => Ok(fs::metadata(node.home.join("ready")).map(|_| Ok(()))?),
                Err(ended) => Ok(Err(ended)),
            })??;
            prepare(node, variant, [&plan.store_ip.to_string(), &router6])?;
        }
        let first = &plan.nodes[0];
        let ip: IpAddr = if variant.families[0] == Family::V4 { first.ipv4.into() } else { first.ipv6.into() };
        let (server, token) = (SocketAddr::new(ip, 6443), format!("causew.{:016x}", rand::random::<u64>()));
        import(&cluster.nodes[0], "control-plane")?;
        kubeadm(&cluster.nodes[0], "init", &config::init(variant, server, &token))?;
        // Context, cluster and user get the cluster's name, so that the files of two clusters can be merged.
        let rename =
            format!("sed -E 's/: kubernetes(-admin)?(@kubernetes)?$/: {}/' /etc/kubernetes/admin.conf", plan.name);
        fs::write(cluster.kubeconfig(), cluster.nodes[0].shell(&rename)?)?;
        cluster.nodes[1..].iter().try_for_each(|node| kubeadm(node, "join", &config::join(server, &token)))?;
        let ready = cluster.kubectl("get nodes -o jsonpath={..conditions[?(@.type==\"Ready\")].status}")?;
        ensure!(!ready.contains("True"), "without a pod network, the nodes are ready: {ready}");
        Ok(cluster)
    }

    /// As the README says, and with the values of the variant.
    pub(super) fn install(&self, variant: &Variant) -> Result<()> {
        let mut words =
            vec![if variant.is_templated { "template" } else { "install" }, "causeway", CHART, "-n", "kube-system"];
        words.push(concat!("--set=defaultsOf=", env!("CARGO_PKG_VERSION")));
        words.extend(variant.values.iter().flat_map(|values| ["--set", values]));
        let envoy = format!("--set=envoy.image.override={}", crate::kubernetes::values::ENVOY_IMAGE);
        words.push(&envoy);
        let identity = format!("--set=cluster.name={},cluster.id={}", self.name, self.id);
        words.extend(variant.is_mesh().then_some(identity.as_str()));
        words.extend(variant.is_templated.then_some("--include-crds"));
        let printed = self.run("helm", &words)?;
        if variant.is_templated {
            self.apply(printed)?;
        }
        let pods = || self.kubectl("get pods -A -o wide").unwrap_or_default();
        self.kubectl("-n kube-system rollout status deployments,daemonsets --timeout=5m").with_context(pods)?;
        self.kubectl("wait nodes --all --for=condition=Ready --timeout=2m")?;
        if variant.announces_load_balancers() {
            // Some tests need three workers. The EndpointSlice controller counts them when a zone changes.
            let first = &self.nodes[0].plan.name;
            self.kubectl(&format!("taint node {first} node-role.kubernetes.io/control-plane-"))?;
            for label in
                ["node-role.kubernetes.io/control-plane", "node.kubernetes.io/exclude-from-external-load-balancers"]
            {
                self.kubectl(&format!("label node {first} {label}-"))?;
            }
            for (node, zone) in self.nodes.iter().zip(["a", "b", "c"]) {
                self.kubectl(&format!("label node {} topology.kubernetes.io/zone={zone}", node.plan.name))?;
            }
            let object = |version, kind, spec| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "e2e"}, "spec": spec});
            let blocks = json!({"blocks": [{"cidr": LOAD_BALANCERS}], "allowFirstLastIPs": "No"});
            self.apply(object("cilium.io/v2", "CiliumLoadBalancerIPPool", blocks))?;
            self.apply(object("cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", json!({"loadBalancerIPs": true})))?;
        }
        Ok(())
    }

    pub(super) fn kubeconfig(&self) -> String {
        self.home.join("admin.kubeconfig").display().to_string()
    }

    /// Runs kubectl. Arguments are separated by blanks.
    pub(super) fn kubectl(&self, arguments: &str) -> Result<String> {
        self.run("kubectl", &arguments.split_whitespace().collect::<Vec<_>>())
    }

    pub(super) fn apply(&self, manifest: impl ToString) -> Result<()> {
        let file = self.home.join("manifest.yaml");
        fs::write(&file, manifest.to_string())?;
        self.run("kubectl", &["apply", "-f", &file.to_string_lossy()]).map(drop)
    }

    /// Runs a client on the router, without the caller's environment, which may name a proxy.
    pub(super) fn run(&self, name: &str, words: &[&str]) -> Result<String> {
        let path = if name == "causeway" {
            crate::Binaries::beside_us()?.causeway.display().to_string()
        } else {
            program(name)?
        };
        let environment = [
            format!("HOME={}", self.home.display()),
            format!("KUBECONFIG={}", self.kubeconfig()),
            format!("KUBE_TEST_REPO_LIST={}", self.home.join("registries.yaml").display()),
            format!("PATH={}:/usr/sbin:/usr/bin", target()?.join("kubernetes/bin").display()),
        ];
        let home = self.home.display().to_string();
        let start =
            ["env", "-i", "-C", &home].into_iter().chain(environment.iter().map(String::as_str)).chain([path.as_str()]);
        process::run(&self.router, &start.chain(words.iter().copied()).collect::<Vec<_>>())
    }
}

/// What a machine's administrator and its distribution do before kubeadm runs.
fn prepare(node: &Node, variant: &Variant, routers: [&str; 2]) -> Result<()> {
    let mut script = "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
        for device in all default eth0; do sysctl -qw net.ipv4.conf.$device.rp_filter=1; done
        mkdir /var/lib/etcd; mount -t tmpfs tmpfs /var/lib/etcd; rm -f /etc/resolv.conf
        "
    .to_owned();
    for (family, router) in [Family::V4, Family::V6].into_iter().zip(routers) {
        script += &match variant.families.contains(&family) {
            true => format!("ip route add default via {router}; echo nameserver {router} >>/etc/resolv.conf\n"),
            false => format!("ip -{} address flush dev eth0 scope global\n", if family == Family::V4 { 4 } else { 6 }),
        };
    }
    node.shell(&script)?;
    import(node, "nodes")
}

fn import(node: &Node, folder: &str) -> Result<()> {
    let (images, ctr) = (target()?.join("kubernetes/images").join(folder), program("ctr")?);
    node.shell(&format!(
        "for image in '{}'/*.tar; do '{ctr}' --namespace k8s.io images import \"$image\"; done",
        images.display()
    ))
    .map(drop)
}

/// Its path has no `systemctl`, so it leaves starting the kubelet to the node.
fn kubeadm(node: &Node, command: &str, config: &str) -> Result<()> {
    let file = node.home.join("kubeadm.yaml");
    fs::write(&file, config)?;
    let path = target()?.join("kubernetes/bin");
    node.shell(&format!("/usr/bin/env -i PATH='{}' kubeadm {command} --config '{}'", path.display(), file.display()))
        .map(drop)
}

//! The memory of an agent in a large Kubernetes cluster, beside that of client-go's informers for the same objects.
//! `cargo xtask bench kubernetes`.
//!
//! The agent has more to hold than the informers: the nodes, addresses and identities of the whole cluster, from its store.
//! Services and policies bound its memory. Pods and Nodes of other machines are never read from the API server.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::{Value, json};
use testbed::kubernetes::program;
use testbed::{Binaries, Mesh, Plan};

const NODES: usize = 1000;
const PODS: usize = 10_000;
const SERVICES: usize = 2000;
const POLICIES: usize = 1000;
/// Time for both sides to give back what only the first lists needed.
const SETTLE: Duration = Duration::from_secs(10);

fn main() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let run_id = format!("{:04x}", rand::random::<u16>());
    // The other nodes do not exist, and must not lose their backends for that.
    let agent_flags = vec!["--enable-health-checking=false".to_owned()];
    let mut plan = Plan { kubernetes: true, agent_flags, ..Plan::new(&run_id, dir.path(), 1) };
    plan.clusters[0].nodes.truncate(1);
    let node = plan.clusters[0].nodes[0].clone();
    let mut mesh =
        Mesh::start(plan, Binaries::beside_us()?, &dir.path().join("ledger.json"), |line| eprintln!("{line}"))?;
    mesh.agents.get_mut(&node.name).context("an agent")?.stop()?;

    let api = &mesh.kubernetes["east"];
    api.apply("/api/v1/namespaces/default/serviceaccounts", &object("v1", "ServiceAccount", "default", json!({})))?;
    let (peer, kubeconfig) = (program("kube-informers")?, format!("-kubeconfig={}", api.kubeconfig("admin")));
    let file = dir.path().join("objects.json");
    fs::write(&file, objects().map(|object| format!("{object}\n")).collect::<String>())?;
    testbed::run(&node.netns, &[&peer, &kubeconfig, &format!("-create={}", file.display())])?;
    let store = &mesh.stores["east"].endpoint;
    Namespace::open(&node.netns)?.enter(|| fill_store(store))??;

    let started = Instant::now();
    mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
    mesh.wait_ready(&node)?;
    println!(
        "{}",
        json!({"name": "agent, from its start until ready", "value": started.elapsed().as_secs_f64(), "unit": "s"})
    );
    let theirs =
        testbed::run(&node.netns, &[&peer, &kubeconfig, "-node=east-1", &format!("-settle={}s", SETTLE.as_secs())])?;
    let ours = fs::read_to_string(format!("/proc/{}/status", mesh.agents[&node.name].pid()))?;
    for (table, rows) in [("nodes", NODES), ("ips", PODS), ("frontends", SERVICES), ("policy-rules", POLICIES)] {
        let found = mesh.causeway(&node, &["statedb", "show", table])?.lines().count();
        ensure!(found >= rows, "the agent has {found} of {rows} {table}");
    }
    for (what, field) in [("resident memory", "VmRSS:"), ("highest resident memory", "VmHWM:")] {
        let (ours, theirs) = (megabytes(&ours, field)?, megabytes(&theirs, field)?);
        println!("{}", json!({"name": format!("{what} of the agent"), "value": ours, "unit": "MB", "aim": 150}));
        println!(
            "{}",
            json!({"name": format!("{what} against the informers' ({theirs:.0} MB)"), "value": ours / theirs, "unit": "x"})
        );
    }
    mesh.down().map(drop)
}

fn megabytes(status: &str, field: &str) -> Result<f64> {
    let kilobytes = status.split_whitespace().skip_while(|word| *word != field).nth(1).context("no such field")?;
    Ok(kilobytes.parse::<f64>()? * 1024.0 / 1e6)
}

fn object(version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"], fields["metadata"]["name"]) = (version.into(), kind.into(), name.into());
    fields["metadata"]["namespace"] = if kind == "Node" { "" } else { "default" }.into();
    fields
}

/// The labels of the application that a pod belongs to.
fn labels(pod: usize) -> Value {
    json!({"app": format!("app-{}", pod % SERVICES)})
}

fn node_ip(node: usize) -> String {
    format!("172.16.{}.{}", node / 250, node % 250 + 1)
}

/// The first three bytes of a node's range.
fn range(node: usize) -> String {
    format!("10.{}.{}", 128 + node / 256, node % 256)
}

fn pod_ip(pod: usize) -> String {
    format!("{}.{}", range(pod % NODES), 10 + pod / NODES)
}

fn objects() -> impl Iterator<Item = Value> {
    let nodes = (0..NODES).map(|node| {
        let status = json!({"addresses": [{"type": "InternalIP", "address": node_ip(node)}]});
        object("v1", "Node", &format!("node-{node}"), json!({"status": status}))
    });
    let pods = (0..PODS).map(|pod| {
        // The agent's own node is full.
        let node = if pod < 110 { "east-1".to_owned() } else { format!("node-{}", pod % NODES) };
        let container = json!({"name": "main", "image": "app:1", "ports": [{"name": "http", "containerPort": 8080}]});
        let fields =
            json!({"metadata": {"labels": labels(pod)}, "spec": {"nodeName": node, "containers": [container]}});
        object("v1", "Pod", &format!("pod-{pod}"), fields)
    });
    let services = (0..SERVICES).flat_map(|app| {
        let (name, ports) = (format!("app-{app}"), json!([{"name": "http", "port": 8080}]));
        let endpoint = |pod| {
            json!({
                "addresses": [pod_ip(pod)], "conditions": {"ready": true}, "nodeName": format!("node-{}", pod % NODES),
                "targetRef": {"kind": "Pod", "namespace": "default", "name": format!("pod-{pod}")},
            })
        };
        let slice = json!({
            "metadata": {"labels": {"kubernetes.io/service-name": name}}, "addressType": "IPv4", "ports": ports,
            "endpoints": (app..PODS).step_by(SERVICES).map(endpoint).collect::<Value>(),
        });
        let service = json!({"spec": {"selector": labels(app), "ports": ports}});
        [object("v1", "Service", &name, service), object("discovery.k8s.io/v1", "EndpointSlice", &name, slice)]
    });
    let policies = (0..POLICIES).map(|app| {
        let peers = json!([{"matchLabels": labels(app + 1)}, {"matchLabels": labels(app + POLICIES)}]);
        let ingress = json!([{"fromEndpoints": peers, "toPorts": [{"ports": [{"port": "8080", "protocol": "TCP"}]}]}]);
        let spec = json!({"endpointSelector": {"matchLabels": labels(app)}, "ingress": ingress});
        object("cilium.io/v2", "CiliumNetworkPolicy", &format!("app-{app}"), json!({"spec": spec}))
    });
    nodes.chain(pods).chain(services).chain(policies)
}

/// Writes what the agents of the other nodes would publish.
fn fill_store(endpoint: &str) -> Result<()> {
    let number = |pod: usize| 70_000 + pod % SERVICES;
    let nodes = (0..NODES).map(|node| {
        let value = json!({
            "Name": format!("node-{node}"), "Cluster": "east", "ClusterID": 1,
            "IPAddresses": [{"Type": "InternalIP", "IP": node_ip(node)}],
            "IPv4AllocCIDR": {"IP": format!("{}.0", range(node)), "Mask": "////AA=="},
        });
        (format!("nodes/v1/east/node-{node}"), value.to_string())
    });
    let identities = (0..SERVICES).map(|app| {
        let labels =
            format!("k8s:app=app-{app};k8s:io.cilium.k8s.policy.cluster=east;k8s:io.kubernetes.pod.namespace=default;");
        (format!("identities/v1/id/{}", number(app)), labels)
    });
    let ips = (0..PODS).map(|pod| {
        let value = json!({
            "IP": pod_ip(pod), "HostIP": node_ip(pod % NODES), "ID": number(pod),
            "K8sNamespace": "default", "K8sPodName": format!("pod-{pod}"),
        });
        (format!("ip/v1/default/{}", pod_ip(pod)), value.to_string())
    });
    let put = |(key, value)| etcd_client::TxnOp::put(format!("cilium/state/{key}"), value, None);
    let puts: Vec<_> = nodes.chain(identities).chain(ips).map(put).collect();
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut store = etcd_client::Client::connect([endpoint], None).await?;
        for puts in puts.chunks(128) {
            store.txn(etcd_client::Txn::new().and_then(puts)).await?;
        }
        Ok(())
    })
}

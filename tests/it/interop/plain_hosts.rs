//! A cluster that runs stock Cilium's clustermesh-apiserver and kvstoremesh joins two clusters on plain hosts, by the commands
//! of docs/migration.md.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use testbed::server::Server;
use testbed::{Cilium, ClusterPlan, Ledger, wait_until};

use crate::hosts::{Host, Hosts, WITHIN};

const PAGE: &str = include_str!("../../../docs/migration.md");

/// Cluster, host and the last part of its address.
const CLUSTERS: [(&str, &str, u8); 2] = [("alpha", "a1", 31), ("beta", "b1", 33)];

/// A global Service, and a policy that lets only the pods of its own cluster reach it.
const OBJECTS: &str = r#"
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default, annotations: {service.cilium.io/global: "true"}}
spec: {clusterIP: 10.96.0.10, selector: {app: web}, ports: [{port: 8080}]}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: web, namespace: default}
spec:
  endpointSelector: {matchLabels: {app: web}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: client}}]
"#;
const FROM_NORTH: &str = "  - fromEndpoints: [{matchLabels: {app: web, io.cilium.k8s.policy.cluster: north}}]\n";

/// Takes everything down when it is dropped.
struct Run(Ledger);

impl Drop for Run {
    fn drop(&mut self) {
        testbed::take_down(&self.0).ok();
    }
}

#[test]
#[ignore = "needs --long: Cilium's clustermesh-apiserver takes minutes to build"]
fn a_cilium_cluster_joins_clusters_on_plain_hosts() {
    let test = "a_cilium_cluster_joins_clusters_on_plain_hosts";
    let Some(_machine) = crate::lock_machine(test) else { return };
    whole().unwrap_or_else(|error| panic!("{error:#}"));
}

fn whole() -> Result<()> {
    let hosts = Hosts::with_package(&CLUSTERS.map(|(_, host, number)| (host, number)))?;
    let folder = tempfile::tempdir()?;
    let mut plan = crate::plan(folder.path(), 3);
    let cluster = ClusterPlan { id: 77, store_ip: Ipv4Addr::new(192, 168, 50, 40), ..plan.clusters.remove(2) };
    let mut run = Run(Ledger::create(&plan.run_id, &crate::ledger(folder.path()))?);
    testbed::namespace(&mut run.0, &cluster.store_netns)?;
    hosts.attach(&cluster.store_netns, cluster.store_ip)?;
    let north = Cilium::start(&plan, &cluster, &mut run.0)?;
    let mut pods = vec![north.add_node()?];
    north.set_service("web", north.pod_ip(), true)?;
    for (name, host, _) in CLUSTERS {
        let host = hosts.host(host)?;
        host.run(&format!(
            "causeway up --cluster-name {name}
             for app in web client; do causeway endpoint add $app --netns $app --create --label app=$app; done"
        ))?;
        fs::write(host.path("/etc/causeway/manifests/web.yaml"), OBJECTS)?;
        pods.push(Server::start_in(&host.path("/run/netns/web").to_string_lossy(), &format!("web-{name}"))?);
        meet(host, name, &north).with_context(|| format!("{name} meets north"))?;
    }
    wait_until("Cilium has the backends of both", WITHIN, || {
        let services = north.mirrored("cache/services/v1/")?;
        ensure!(services.iter().filter(|service| service.contains("8080")).count() == 2, "{services:?}");
        Ok(())
    })?;
    ensure!(north.ask_backends("web").is_err(), "the policy does not keep Cilium's pod out");
    for host in hosts.all() {
        fs::write(host.path("/etc/causeway/manifests/web.yaml"), [OBJECTS, FROM_NORTH].concat())?;
    }
    answer("Cilium's pod", ["web-alpha", "web-beta"], || north.ask_backends("web"))?;
    for (name, host, _) in CLUSTERS {
        let ask = "for _ in $(seq 30); do ip netns exec client timeout 5 bash -c 'cat < /dev/tcp/10.96.0.10/8080'; echo; done";
        let answers = || Ok(hosts.host(host)?.run(ask)?.split_whitespace().map(str::to_owned).collect());
        answer(name, [&format!("web-{name}"), "web-north"], answers)?;
    }
    Ok(())
}

/// Does what the page says for alpha, in both directions.
fn meet(host: &Host, name: &str, north: &Cilium) -> Result<()> {
    for (file, copy) in north.admit(name)?.iter().zip(["north-ca.crt", "north.crt", "north.key"]) {
        fs::copy(file, host.path(&format!("/root/{copy}")))?;
    }
    let blocks: Vec<&str> = PAGE.split("```").filter_map(|block| block.strip_prefix("sh\n# on a1")).collect();
    ensure!(blocks.len() == 2, "the page has {} blocks for a1", blocks.len());
    for block in blocks {
        host.run(&format!("#{}", block.replace("alpha", name)))?;
    }
    // The Secret cilium-kvstoremesh, which the page fills with these files.
    let secret = north.home.join("secret");
    fs::create_dir_all(&secret)?;
    for file in [".etcd-client-ca.crt", ".etcd-client.crt", ".etcd-client.key"].map(|end| format!("{name}{end}")) {
        fs::copy(host.path(&format!("/root/for-north/{file}")), secret.join(&file))?;
    }
    let client_file = fs::read_to_string(host.path(&format!("/root/for-north/{name}")))?;
    north.add_client_file(name, &client_file.replace("/var/lib/cilium/clustermesh", &secret.to_string_lossy()))
}

fn answer(who: &str, expected: [&str; 2], ask: impl Fn() -> Result<BTreeSet<String>>) -> Result<()> {
    wait_until(&format!("{who} is answered by {expected:?}"), WITHIN, || {
        let names = ask()?;
        ensure!(names == expected.map(str::to_owned).into(), "{names:?} answer");
        println!("{who} is answered by {names:?}");
        Ok(())
    })
}

//! What must hold on real nodes, from the installation to its removal. Each proof builds on those before it.

mod bgp;
mod chaining;
mod cilium;
mod clustermesh;
mod diagnostics;
mod http;
mod hubble;
mod outside;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::json;

use super::cluster::{Cluster, SETTLE, wait_for_output, wait_for_text};
use super::stage::Stage;
use super::{traffic, workload};
use crate::{Pod, wait_until};

/// A name, and a function that returns what it saw.
pub(super) type Step = (&'static str, fn(&mut Stage) -> Result<String>);

pub(super) const PROOFS: [Step; 22] = [
    ("nodes", nodes),
    ("clustermesh", clustermesh::meet),
    ("pods", pods),
    ("services", services),
    ("without-kube-proxy", outside::without_kube_proxy),
    ("bgp", bgp::a_router_learns_a_load_balancer),
    ("policy", policy),
    ("hubble", hubble::shows_both_clusters),
    ("http", http::rules_hold_across_clusters),
    ("ingress", http::an_ingress_leads_to_both_clusters),
    ("doctor", diagnostics::doctor),
    ("connectivity", diagnostics::connectivity),
    ("stock-cilium", cilium::joins),
    ("store-access", store_access),
    ("certificates", clustermesh::rotate),
    ("hubble-after-rotation", hubble::outlives_a_rotation),
    ("disconnect", clustermesh::part_and_meet_again),
    ("host-port", chaining::host_port),
    ("bandwidth", chaining::bandwidth),
    ("rollout-restart", rollout_restart),
    ("helm-upgrade", helm_upgrade),
    ("identity-migration", identity_migration),
];
pub(super) const UNINSTALL: Step = ("helm-uninstall", helm_uninstall);

fn nodes(stage: &mut Stage) -> Result<String> {
    for cluster in stage.clusters() {
        cluster.wait_for_rollout("kube-system")?;
        cluster.kubectl("wait nodes --all --for=condition=Ready --timeout=2m")?;
        cluster.kubectl("wait nodes --all --for=condition=NetworkUnavailable=False --timeout=2m")?;
        wait_for_output("no taints", || cluster.kubectl("get nodes -o jsonpath={..taints}"), str::is_empty)?;
        cluster.nodes.iter().try_for_each(|node| cluster.shows("get ciliumnodes", &node.plan.ipv4.to_string()))?;
        cluster.shows("-n kube-system exec ds/causeway -c agent -- causeway status --brief", "OK")?;
    }
    Ok("all 4 are Ready, have lost their taint, and have a CiliumNode".to_owned())
}

fn pods(stage: &mut Stage) -> Result<String> {
    for cluster in stage.clusters() {
        ["web", "client", "intruder"].iter().try_for_each(|app| cluster.apply(workload::deployment(app)))?;
    }
    let (web, clients) = (stage.pods("web")?, stage.pods("client")?);
    for client in &clients {
        web.iter().try_for_each(|web| workload::reaches(client, web))?;
    }
    stage.east.shows("get ciliumendpoints", &web[0].ipv6.to_string())?;
    Ok(format!("{} pairs talk over IPv4 and IPv6, across nodes and clusters", web.len() * clients.len()))
}

fn services(stage: &mut Stage) -> Result<String> {
    for cluster in stage.clusters() {
        cluster.apply(workload::service("web", false))?;
        cluster.apply(workload::service("global", true))?;
    }
    for cluster in stage.clusters() {
        has_backends(cluster, "web", &cluster.pods("web", 2)?)?;
        has_backends(cluster, "global", &stage.pods("web")?)?;
    }
    Ok("a Service has the 2 pods of its cluster, a global one all 4".to_owned())
}

/// Waits until a Service leads to exactly these pods, from both nodes.
pub(super) fn has_backends(cluster: &Cluster, service: &str, pods: &[Pod]) -> Result<()> {
    let (address, expected) = (cluster.service(service)?, pods.iter().map(|pod| pod.spec.name.clone()).collect());
    cluster.pods("client", 2)?.iter().try_for_each(|client| {
        wait_until(&format!("{service} leads to {expected:?} from {}", client.node), SETTLE, || {
            let names = (0..40).map(|_| workload::ask(client, address)).collect::<Result<BTreeSet<_>>>()?;
            ensure!(names == expected, "{names:?} answer");
            Ok(())
        })
    })
}

fn policy(stage: &mut Stage) -> Result<String> {
    let (web, clients, intruders) = (stage.pods("web")?, stage.pods("client")?, stage.pods("intruder")?);
    stage.clusters().iter().try_for_each(|cluster| workload::remove(cluster, "web"))?;
    // The pairs that `traffic` uses. Its forbidden flows would arrive without the policy.
    let pairs = || intruders.iter().zip(web.iter().cycle().skip(1));
    pairs().try_for_each(|(intruder, web)| workload::reaches(intruder, web))?;
    for cluster in stage.clusters() {
        cluster.apply(workload::policy("web"))?;
        cluster.shows("get cnp web", "True")?;
    }
    pairs().try_for_each(|(intruder, web)| workload::is_kept_out(intruder, web))?;
    web.iter().try_for_each(|web| workload::reaches(&clients[0], web))?;
    let mut unsupported = workload::policy("cloud");
    unsupported["spec"]["ingress"] = json!([{"fromGroups": [{"aws": {"region": "eu-west-1"}}]}]);
    stage.east.apply(unsupported)?;
    stage.east.shows("events --for=cnp/cloud", "fromGroups")?;
    let mut invalid = workload::policy("mixed");
    invalid["spec"]["ingress"] = json!([{"fromEntities": ["host"], "fromCIDR": ["192.0.2.0/24"]}]);
    stage.east.apply(invalid)?;
    stage.east.shows("get cnp mixed", "False")?;
    stage.east.shows("events --for=cnp/mixed", "combining")?;
    workload::remove(&stage.east, "cloud mixed")?;
    Ok("intruders are kept out and clients are not; kubectl shows which policy is valid, and why another is not"
        .to_owned())
}

fn store_access(stage: &mut Stage) -> Result<String> {
    let east = &stage.east;
    east.shows("-n kube-system exec deploy/causeway-store -c users -- causeway kvstore auth status", "Status: true")?;
    let as_agent = |command: &str| {
        east.kubectl(&format!("-n kube-system exec ds/causeway -c agent -- causeway kvstore {command}"))
    };
    as_agent("get cilium/.heartbeat")?;
    let answer = format!("{:?}", as_agent("user list"));
    ensure!(answer.contains("permission denied"), "an agent lists the store's users: {answer}");
    // The mirror has the certificate that other clusters have, too.
    let of_mesh = "--cert=/etc/causeway/mesh/tls.crt --key=/etc/causeway/mesh/tls.key";
    let as_mirror = |flags: &str| {
        let get = format!(
            "causeway kvstore {flags} --kvstore-opt=etcd.config=/etc/causeway/store/client.yaml get cilium/.heartbeat"
        );
        east.kubectl(&format!("-n kube-system exec deploy/clustermesh-apiserver -c kvstoremesh -- {get}"))
    };
    as_mirror("")?;
    let answer = as_mirror(of_mesh);
    ensure!(
        answer.as_ref().is_err_and(|error| error.to_string().contains("certificate")),
        "with {of_mesh}: {answer:?}"
    );
    Ok("the chart's store refuses the mesh's certificates, and agents are not its administrator".to_owned())
}

fn rollout_restart(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |stage| {
        for cluster in stage.clusters() {
            cluster.kubectl("-n kube-system rollout restart daemonset/causeway")?;
        }
        stage.clusters().iter().try_for_each(|cluster| cluster.wait_for_rollout("kube-system"))
    })
}

/// The next version has maps of another layout. Every pod of the chart is replaced, also the store's.
fn helm_upgrade(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |stage| {
        stage.clusters().iter().try_for_each(|cluster| cluster.install(&json!({"image": {"tag": "next"}})))?;
        for cluster in stage.clusters() {
            cluster.wait_for_rollout("kube-system")?;
            cluster.shows("-n kube-system get pods -l k8s-app=causeway -o jsonpath={..image}", "causeway:next")?;
            workload::try_new_pod(cluster, "upgraded")?;
            workload::remove(cluster, "upgraded")?;
        }
        Ok(())
    })
}

fn identity_migration(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |Stage { east, .. }| {
        let numbers = |node: usize| east.nodes[node].causeway("endpoint list -o 'jsonpath={[*].status.identity.id}'");
        let before = [numbers(0)?, numbers(1)?];
        // Hubble's relay and page may run on either node.
        let count = before[0].split_whitespace().count();
        ensure!((3..=5).contains(&count), "three to five pods have the identities {}", before[0]);
        before[0].split_whitespace().try_for_each(|number| east.shows("get ciliumidentities", number))?;
        for mode in ["doublewrite-readcrd", "doublewrite-readkvstore", "kvstore"] {
            east.install(&json!({"identityAllocationMode": mode}))?;
            east.wait_for_rollout("kube-system")?;
            wait_for_text(mode, || east.nodes[1].causeway("config get identity-allocation-mode"))?;
            let now = [numbers(0)?, numbers(1)?];
            ensure!(now == before, "with {mode} the identities are {now:?} instead of {before:?}");
        }
        east.kubectl("delete ciliumidentities --all")?;
        workload::try_new_pod(east, "migrated")?;
        workload::remove(east, "migrated")
    })
    .map(|counts| format!("from crd to kvstore, and no number changed; {counts}"))
}

fn helm_uninstall(stage: &mut Stage) -> Result<String> {
    for cluster in stage.clusters() {
        cluster.install(&serde_json::json!({"cni": {"uninstall": true}, "store": {"uninstall": true}}))?;
        cluster.wait_for_rollout("kube-system")?;
        cluster.api.helm(&["uninstall", "causeway"])?;
        for node in &cluster.nodes {
            let (before, now) = (&stage.inventories[&node.plan.name], node.inventory()?);
            ensure!(now == *before, "{} had\n{before}\nand has now\n{now}", node.plan.name);
        }
    }
    for cluster in stage.clusters() {
        cluster.kubectl("wait nodes --all --for=condition=Ready=False --timeout=2m")?;
        let objects = || cluster.kubectl("-n kube-system get all,secrets,configmaps,roles,clusterroles -o name");
        wait_for_output("no object is left", objects, |names| {
            !["causeway", "clustermesh", "hubble"].iter().any(|ours| names.contains(ours))
        })?;
    }
    Ok("devices, routes, pins and files of all 4 nodes are as before".to_owned())
}

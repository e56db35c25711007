//! Faults of a node's machine.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::kubernetes::cluster::{wait_for_output, wait_for_text};
use crate::kubernetes::node::Node;
use crate::kubernetes::stage::Stage;
use crate::kubernetes::{proofs, traffic, workload};
use crate::{Network, NodePlan};

/// Longer than the operators' Lease lasts.
const WATCH_LEASE: Duration = Duration::from_secs(20);
/// Longer than an agent waits between two saves of its state.
const WATCH_DISK: Duration = Duration::from_secs(15);

/// The leading operator's node is a minute behind, so to the other its Lease looks long expired. Linux has one wall clock
/// for all namespaces: only Causeway's processes get another, by the version whose clock obeys a file.
pub(super) fn clocks_apart(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |Stage { west, .. }| {
        let mut values = json!({
            "extraArgs": ["--chaos-clock=/clock/setting"],
            "extraVolumes": [{"name": "clock", "hostPath": {"path": "/etc/clock", "type": "DirectoryOrCreate"}}],
            "extraVolumeMounts": [{"name": "clock", "mountPath": "/clock"}],
        });
        values["operator"] = values.clone();
        values["image"]["tag"] = "next".into();
        west.install(&values)?;
        west.wait_for_rollout("kube-system")?;
        let lease = |field: &str| {
            west.kubectl(&format!("-n kube-system get lease causeway-operator -o jsonpath={{.spec.{field}}}"))
        };
        wait_for_text("west-", || lease("holderIdentity"))?;
        let (holder, renewed) = (lease("holderIdentity")?, lease("renewTime")?);
        let leader = &west.nodes[usize::from(holder.starts_with("west-2"))];
        leader.shell("echo wall=-60 >/etc/clock/setting")?;
        wait_for_output("its clock has gone back", || lease("renewTime"), |now| now < renewed.as_str())?;
        std::thread::sleep(WATCH_LEASE);
        workload::try_new_pod(west, "skewed")?;
        west.shows("get cnp skewed", "True")?;
        ensure!(lease("holderIdentity")? == holder, "{holder} has lost the Lease");
        leader.shell("rm /etc/clock/setting")?;
        workload::remove(west, "skewed")
    })
}

pub(super) fn disk_full(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |Stage { east, .. }| {
        let node = &east.nodes[1];
        let restarts = || {
            east.kubectl(
                "-n kube-system get pods -l k8s-app=causeway -o jsonpath={..containerStatuses[0].restartCount}",
            )
        };
        let before = restarts()?;
        let filled = format!("{:?}", node.shell("LC_ALL=C head -c 1G /dev/zero >/var/lib/filler"));
        ensure!(filled.contains("No space left"), "the disk is not full: {filled}");
        workload::try_new_pod(east, "unsaved")?;
        std::thread::sleep(WATCH_DISK);
        wait_for_text("node/disk", || node.causeway("statedb show alarms"))?;
        ensure!(restarts()? == before, "an agent has ended");
        // An agent does not start on a full disk. It says so, and the datapath goes on without it.
        node.kill_containers(r#"labels."io.kubernetes.container.name"==agent"#)?;
        east.shows("-n kube-system get pods -l k8s-app=causeway -o jsonpath={..message}", "bytes are free")?;
        node.shell("rm /var/lib/filler")?;
        east.wait_for_rollout("kube-system")?;
        workload::try_new_pod(east, "unsaved")?;
        workload::remove(east, "unsaved")
    })
}

/// A node loses power. Its Node object is deleted, and a new machine with another address and an empty disk takes its name.
pub(super) fn node_replaced(stage: &mut Stage) -> Result<String> {
    let old = stage.east.nodes[1].plan.clone();
    traffic::during(stage, Some(&old.name), |stage| {
        let network = Network::attach(&stage.plan)?;
        network.set_port(&old.uplink, false)?;
        stage.east.nodes[1].process.kill()?;
        stage.east.kubectl(&format!("delete node {}", old.name))?;
        stage.east.kubectl(&format!("delete pods -A --force --field-selector=spec.nodeName={}", old.name))?;

        let ipv4 = Ipv4Addr::from_bits(old.ipv4.to_bits() + 1);
        let new =
            NodePlan { ipv4, netns: format!("{}n", old.netns), uplink: format!("{}n", old.uplink), ..old.clone() };
        network.add_node(&mut stage.ledger, &stage.east.plan, &new)?;
        stage.east.nodes[1] = Node::start(new, &stage.plan.dir, &stage.east.api, &mut stage.ledger)?;
        let inventory = stage.inventories[&old.name].replace(&old.ipv4.to_string(), &ipv4.to_string());
        stage.inventories.insert(old.name.clone(), inventory);

        let web = stage.pods("web")?;
        for cluster in stage.clusters() {
            proofs::has_backends(cluster, "global", &web)?;
            // The new machine may get the same range, so the old pods are known by their host, not by their addresses.
            let is_forgotten = |list: &str| !list.split([' ', '/']).any(|word| word == old.ipv4.to_string());
            wait_for_output("the old machine is forgotten", || cluster.nodes[0].causeway("ip list"), is_forgotten)?;
        }
        workload::is_kept_out(&stage.east.pods("intruder", 2)?[0], &web[1])
    })
}

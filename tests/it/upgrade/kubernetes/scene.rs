//! Two meshed clusters of real nodes with the chart of an earlier release, and traffic on every path.
//!
//! East replaces an agent only when its pod is deleted, so it can stay mixed. West leaves that to Kubernetes.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::{Cluster, SETTLE, Stage};
use testbed::{Ledger, wait_until};

use super::paths::{self, Peers};
use crate::released;
use crate::upgrade::probes::Probes;
use crate::upgrade::release::{Release, V0_2};

/// The values of the test bed for what came with 0.3.0.
const SINCE_0_3: [&str; 6] = ["bgpControlPlane", "bpf", "envoy", "hubble", "ingressController", "socketLB"];

pub(super) struct Scene {
    /// They end before the nodes do.
    pub(super) probes: Probes,
    pub(super) release: Release,
    /// What each cluster had under that release, by its name.
    pub(super) settings: BTreeMap<String, Settings>,
    peers: [Peers; 2],
    running: Running,
}

pub(super) struct Settings {
    /// That of its Helm release.
    pub(super) revision: String,
    /// Those of its first agent.
    pub(super) options: BTreeMap<String, String>,
    /// The names of its DaemonSets and Deployments.
    pub(super) workloads: String,
    pub(super) authorities: String,
}

/// Dropping it ends the clusters.
struct Running {
    stage: Stage,
    _folder: tempfile::TempDir,
}

// === impl Scene ===

impl Scene {
    pub(super) fn start(release: Release, encrypts: bool) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let plan = crate::plan(folder.path(), 2);
        let ledger = Ledger::create(&plan.run_id, &crate::ledger(folder.path()))?;
        let stage = Stage::start(plan, ledger, encrypts, |line| println!("{line}"))?;
        let mut running = Running { stage, _folder: folder };
        let started = install(&mut running.stage, release).and_then(|()| start_traffic(&running.stage, release));
        let (peers, probes) = started.inspect_err(|_| print_logs(&running.stage))?;
        if release != V0_2 && std::env::var_os(released::WRITE).is_some() {
            released::kubernetes::write(&running.stage, &released::folder().join(release.commit))?;
        }
        let mut settings = BTreeMap::new();
        for cluster in running.stage.clusters() {
            settings.insert(cluster.plan.name.clone(), Settings::read(cluster)?);
        }
        Ok(Self { probes, release, settings, peers, running })
    }

    pub(super) fn stage(&self) -> &Stage {
        &self.running.stage
    }

    /// Runs today's `causeway` for a cluster.
    pub(super) fn causeway(&self, cluster: &Cluster, arguments: &str) -> Result<String> {
        self.stage().administrator()?.causeway(&format!("{arguments} --context {}", cluster.plan.name))
    }

    /// Proves that the stores and the mesh work, which open flows do not need.
    pub(super) fn try_new_pods(&self, name: &'static str) -> Result<()> {
        let [east, west] = &self.peers;
        east.try_new_pod(&self.stage().east, west, name)?;
        west.try_new_pod(&self.stage().west, east, name)
    }

    pub(super) fn print_logs(&self) {
        print_logs(self.stage());
    }
}

fn print_logs(stage: &Stage) {
    for cluster in stage.clusters() {
        for arguments in ["get pods -A -o wide", "-n kube-system logs -l k8s-app=causeway -c agent --tail=12 --prefix"]
        {
            println!("{}", cluster.kubectl(arguments).unwrap_or_else(|error| error.to_string()));
        }
    }
}

/// With the release's own chart and command.
fn install(stage: &mut Stage, release: Release) -> Result<()> {
    let mut both = stage.values()?;
    both[0]["updateStrategy"] = json!({"type": "OnDelete"});
    if release != V0_2 {
        stage.west.api.install_gateway_api()?;
        both[1]["gatewayAPI"] = json!({"enabled": true});
    }
    for (cluster, mut values) in stage.clusters().into_iter().zip(both) {
        if release == V0_2 {
            values.as_object_mut().context("values are an object")?.retain(|key, _| !SINCE_0_3.contains(&key.as_str()));
        }
        let image = release.folder()?.join("image.tar");
        cluster.nodes.iter().try_for_each(|node| node.import(&image))?;
        cluster.api.helm(&[
            "install",
            "causeway",
            &release.chart(),
            "--values",
            &save(cluster, &values.to_string())?,
        ])?;
    }
    let admin = stage.administrator()?;
    let causeway = |arguments| admin.run(&release.folder()?.join("causeway").to_string_lossy(), arguments);
    causeway("clustermesh enable --context east")?;
    causeway("clustermesh enable --context west --enable-kvstoremesh=false")?;
    stage.clusters().into_iter().try_for_each(roll_out)?;
    causeway("clustermesh connect --context east --destination-context west --allow-mismatching-ca --wait")?;
    stage.clusters().into_iter().try_for_each(roll_out)
}

fn start_traffic(stage: &Stage, release: Release) -> Result<([Peers; 2], Probes)> {
    paths::create_objects(stage, release)?;
    let peers = [Peers::start(&stage.east)?, Peers::start(&stage.west)?];
    let probes = Probes::start(paths::between(&peers[0], &peers[1], release)?)?;
    probes.expect_no_fault("the time before the upgrade")?;
    Ok((peers, probes))
}

/// Writes a file for Helm or kubectl, and returns its path.
pub(super) fn save(cluster: &Cluster, text: &str) -> Result<String> {
    let file = cluster.api.home.join("saved.yaml");
    std::fs::write(&file, text)?;
    Ok(file.display().to_string())
}

/// Waits until all pods of the chart are current and ready. Those of WireGuard stay, because they are replaced only by a drain.
pub(super) fn roll_out(cluster: &Cluster) -> Result<()> {
    (0..cluster.nodes.len()).try_for_each(|node| replace_agent(cluster, node))?;
    let envoy = cluster.kubectl("-n kube-system get daemonset causeway-envoy --ignore-not-found -o name")?;
    for kind in ["deployments"].into_iter().chain(envoy.lines()) {
        cluster.kubectl(&format!("-n kube-system rollout status {kind} --timeout=5m"))?;
    }
    Ok(())
}

/// Waits until a node's agent is current and ready. Deletes an outdated one if the DaemonSet does not.
pub(super) fn replace_agent(cluster: &Cluster, node: usize) -> Result<()> {
    let name = &cluster.nodes[node].plan.name;
    let pods = format!(
        "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app=causeway&fieldSelector=spec.nodeName={name}"
    );
    wait_until(&format!("the agent of {name} is current"), SETTLE * 2, || {
        std::thread::sleep(std::time::Duration::from_millis(500));
        let set = cluster.api.get("/apis/apps/v1/namespaces/kube-system/daemonsets/causeway")?;
        let pod = cluster.api.get(&pods)?["items"][0].take();
        let generation = &set["metadata"]["annotations"]["deprecated.daemonset.template.generation"];
        let is_current = pod["metadata"]["labels"]["pod-template-generation"] == *generation;
        if let Some(outdated) = pod["metadata"]["name"].as_str().filter(|_| !is_current)
            && set["spec"]["updateStrategy"]["type"] == "OnDelete"
        {
            cluster.kubectl(&format!("-n kube-system delete pod {outdated}"))?;
        }
        let status = &pod["status"]["containerStatuses"];
        ensure!(is_current && status[0]["ready"] == true, "{status}");
        Ok(())
    })
}

/// Ends the process of an agent that is behind, once its pod has the files of today's chart. The kubelet starts it again.
pub(super) fn restart_agent(cluster: &Cluster, node: usize) -> Result<()> {
    let node = &cluster.nodes[node];
    let pod = format!("pods -l k8s-app=causeway --field-selector spec.nodeName={}", node.plan.name);
    // Any change of a pod makes the kubelet renew its volumes.
    cluster.kubectl(&format!("-n kube-system annotate {pod} renew=now"))?;
    let config = cluster.api.get("/api/v1/namespaces/kube-system/configmaps/causeway-store-client")?;
    let client_file = config["data"]["client.yaml"].as_str().context("the chart has no client file")?;
    let agent = node.shell("pgrep -f '^causeway agent'")?;
    let agent = agent.trim();
    wait_until("the pod has today's files", SETTLE * 2, || {
        let files =
            node.shell(&format!("cd /proc/{agent}/root/etc/causeway; cat config/defaults-of store/client.yaml"))?;
        ensure!(files.contains(client_file.trim()), "{files}");
        Ok(())
    })?;
    node.shell(&format!("kill {agent}"))?;
    wait_until("the agent runs again", SETTLE, || {
        let list: Value = serde_json::from_str(&cluster.kubectl(&format!("-n kube-system get {pod} -o json"))?)?;
        let status = &list["items"][0]["status"]["containerStatuses"][0];
        ensure!(status["restartCount"] != 0 && status["ready"] == true, "{status}");
        Ok(())
    })
}

// === impl Settings ===

impl Settings {
    pub(super) fn read(cluster: &Cluster) -> Result<Self> {
        let release: Value = serde_json::from_str(&cluster.api.helm(&["get", "metadata", "causeway", "-o", "json"])?)?;
        let options = "curl --silent --unix-socket /run/causeway/causeway.sock http://agent/v1/config/options";
        let authorities = "secrets cilium-ca causeway-store-ca --ignore-not-found -o jsonpath={..ca\\.crt}";
        Ok(Self {
            revision: release["revision"].to_string(),
            options: serde_json::from_str(&cluster.nodes[0].shell(options)?)?,
            workloads: cluster.kubectl("-n kube-system get daemonsets,deployments -o name")?,
            authorities: cluster.kubectl(&format!("-n kube-system get {authorities}"))?,
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stage.take_down().ok();
    }
}

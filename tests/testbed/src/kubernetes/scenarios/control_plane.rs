//! Faults of the Kubernetes control plane.

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use netlink::Namespace;
use serde_json::json;

use crate::kubernetes::cluster::{wait_for_output, wait_for_text};
use crate::kubernetes::stage::Stage;
use crate::kubernetes::tools::CHART;
use crate::kubernetes::{traffic, workload};

/// Length of the outage: shortened, and in full.
const OUTAGE: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(600)];

/// Without an API server a kubelet still ends pods, replaces sandboxes, starts static pods, and restarts an agent.
pub(super) fn api_server_down(stage: &mut Stage) -> Result<String> {
    let (outage, east) = (OUTAGE[usize::from(stage.is_long)], &stage.east);
    let mut ending = workload::pod_on(east, 0, "ending");
    ending["spec"]["restartPolicy"] = "Never".into();
    east.apply(ending)?;
    east.apply(workload::pod_on(east, 0, "crashing"))?;
    let (old_ip, client) = (east.pods("crashing", 1)?[0].ipv4, east.pods("client", 2)?.remove(1));
    east.pods("ending", 1)?;
    traffic::during(stage, None, |Stage { east, ledger, .. }| {
        east.api.process.kill()?;
        // With leader election it ends by itself. One that went on would find no heartbeats, and mark all pods as not ready.
        east.controller_manager.kill()?;
        let (since, node) = (Instant::now(), &east.nodes[0]);
        let container = |pod: &str, kind: &str| {
            format!(r#"labels."io.kubernetes.pod.name"=={pod},labels."io.cri-containerd.kind"=={kind}"#)
        };
        node.kill_containers(&container("ending", "container"))?;
        node.kill_containers(&container("crashing", "sandbox"))?;
        let manifest = node.home.join("static-pods/static.json");
        fs::write(&manifest, workload::pod("static").to_string())?;
        wait_for_output(
            "the pod that ended is gone",
            || node.causeway("endpoint list -o json"),
            |list| !list.contains("default/ending"),
        )?;
        wait_for_text("crashing", || {
            let ip = node.causeway("endpoint get pod-name:default:crashing -o 'jsonpath={..addressing[0].ipv4}'")?;
            ensure!(ip.trim() != old_ip.to_string(), "it has its old sandbox");
            workload::ask(&client, ip.trim().parse()?)
        })?;
        wait_for_text("k8s/api-server/", || node.causeway("statedb show alarms"))?;
        east.nodes[1].kill_containers(r#"labels."io.kubernetes.container.name"==agent"#)?;
        std::thread::sleep(outage.saturating_sub(since.elapsed()));

        east.api.process.restart(ledger)?;
        east.api.wait()?;
        east.controller_manager.restart(ledger)?;
        workload::reaches(&client, &east.pods("static", 1)?[0])?;
        fs::remove_file(manifest)?;
        workload::try_new_pod(east, "later")?;
        east.nodes.iter().try_for_each(|node| wait_for_text("OK", || node.causeway("status --brief")))?;
        workload::remove(east, "later ending crashing")
    })
    .map(|counts| format!("{} of {} s; {counts}", outage.as_secs(), OUTAGE[1].as_secs()))
}

pub(super) fn webhook_hangs(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |Stage { east, .. }| {
        let silent = Namespace::open(&east.plan.store_netns)?.enter(|| TcpListener::bind("127.0.0.1:0"))??;
        let resources =
            ["ciliumendpoints", "ciliumidentities", "ciliumnodes", "ciliumnetworkpolicies/status", "events"];
        east.apply(json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "silent"},
            "webhooks": [{
                "name": "silent.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
                "clientConfig": {"url": format!("https://{}", silent.local_addr()?)},
                "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": resources}],
            }],
        }))?;
        workload::try_new_pod(east, "unreported")?;
        wait_for_text("silent.example.com", || east.nodes[1].causeway("statedb show alarms"))?;
        east.kubectl("delete validatingwebhookconfiguration silent")?;
        east.shows("get ciliumendpoints", "unreported")?;
        east.shows("get cnp unreported", "True")?;
        workload::remove(east, "unreported")
    })
}

/// Agents and operators start while three CRDs are missing, and that of policies has neither a schema nor a status.
pub(super) fn crds_missing(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |Stage { west, .. }| {
        west.kubectl(
            "delete crd ciliumendpoints.cilium.io ciliumnodes.cilium.io ciliumclusterwidenetworkpolicies.cilium.io",
        )?;
        let anything = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let older =
            json!({"spec": {"versions": [{"name": "v2", "served": true, "storage": true, "schema": anything}]}});
        west.kubectl(&format!("patch crd ciliumnetworkpolicies.cilium.io --type=merge --patch={older}"))?;
        west.kubectl("-n kube-system rollout restart daemonset/causeway deployment/causeway-operator")?;
        west.wait_for_rollout("kube-system")?;
        workload::try_new_pod(west, "unlisted")?;
        wait_for_text("k8s/writes/objects", || west.nodes[1].causeway("statedb show alarms"))?;
        west.api.client("kubectl", &["apply", "--server-side", "--force-conflicts", "-f", &format!("{CHART}/crds")])?;
        west.shows("get ciliumendpoints", "unlisted")?;
        workload::remove(west, "unlisted")
    })
}

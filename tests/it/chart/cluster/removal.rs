//! What an uninstall removes, and that nothing else does.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{APPS, CORE, Cluster, NODES};
use crate::chart::{MESH, Objects};

/// `helm template | kubectl apply` ran the cleaner beside the agents, and it struck when one of them restarted.
pub(super) fn only_an_uninstall_cleans_and_the_authority_stays(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let cleaner = |objects: &Objects| objects.get("DaemonSet", "causeway-uninstall").to_string();
    ensure!(cleaner(&Objects::of(MESH)) == "null", "a reinstall after a failed upgrade would cut off all pods");
    let mut hooks = Objects::of("cni.uninstall=true");
    ensure!(!cleaner(&hooks).contains("causeway-store"), "nobody asked to delete the store's data");
    ensure!(cleaner(&Objects::of("cni.uninstall=true,store.uninstall=true")).contains("=/host/lib/causeway-store"));
    let deleted = Objects::of(&format!("{MESH},cni.uninstall=true")).container("wait")["args"].to_string();
    ensure!(deleted.contains("=causeway-hubble-ca"), "the authority from before the mesh would stay: {deleted}");
    ensure!(!deleted.contains("=cilium-ca"), "other clusters trust that authority: {deleted}");

    cluster.install(MESH)?;
    hooks.0.retain(|object| object["metadata"]["annotations"]["helm.sh/hook"].is_string());
    cluster.apply(&hooks.0)?;
    api.log_in("causeway-uninstall")?;
    let set = api.get(&format!("{APPS}/daemonsets/causeway-uninstall"))?;
    let guard = set.pointer("/spec/template/spec/initContainers/0/args/0").and_then(Value::as_str);
    let guard = guard.context("the cleaner has no arguments")?;
    let folder = tempfile::tempdir()?;
    let state = folder.path().join("state");
    std::fs::create_dir(&state)?;
    let places = [("state-dir", "state"), ("socket-path", "agent.sock"), ("bpf-root", "pins")];
    let [state_dir, socket, pins] = places.map(|(flag, name)| format!("--{flag}={}/{name}", folder.path().display()));
    let clean = || cluster.run("causeway-uninstall", &["clean-node", guard, &state_dir, &socket, &pins]);
    clean()?;
    api.delete(&format!("{APPS}/daemonsets/causeway"))?;
    clean()?;
    ensure!(state.exists(), "the state of a running installation is gone");

    let authority = || anyhow::Ok(api.get(&format!("{CORE}/secrets/cilium-ca"))?["data"].take());
    let before = authority()?;
    api.helm(&["uninstall", "causeway"])?;
    clean()?;
    ensure!(!state.exists(), "the node was not cleaned");
    cluster.install(MESH)?;
    ensure!(authority()? == before, "other clusters would refuse this one");
    Ok(())
}

/// Without controllers a deleted namespace never goes away, as while an aggregated API is down.
pub(super) fn an_install_can_follow_an_uninstall_at_once(cluster: &Cluster) -> Result<()> {
    let values = "ingressController.enabled=true,bgpControlPlane.enabled=true,\
                  bgpControlPlane.secretsNamespace.create=true,bgpControlPlane.secretsNamespace.name=passwords";
    cluster.install(values)?;
    cluster.api.helm(&["uninstall", "causeway"])?;
    let position = cluster.api.get(&format!("{CORE}/configmaps/causeway-store-position"));
    position.context("a disk could now go back without a notice")?;
    // Regression: the store's first pod brought the keys to a revoked node.
    let labels = json!({"causeway/store": "true"});
    cluster.apply(&[json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "former", "labels": labels}})])?;
    let refusal = cluster.install("store.users.perNode=true,store.users.revokedNodes={former}").err();
    ensure!(format!("{refusal:?}").contains("still has the label of a member"), "{refusal:?}");
    cluster.api.delete(&format!("{NODES}/former"))?;
    cluster.install(values)
}

/// Regression: without its pods, no packet reached another node until the next installation ran.
pub(super) fn the_fallback_of_wireguard_stays_as_long_as_the_datapath(cluster: &Cluster) -> Result<()> {
    const ON: &str = "encryption.enabled=true,encryption.type=wireguard,encryption.wireguard.userspaceFallback=true";
    let set = || cluster.api.get(&format!("{APPS}/daemonsets/causeway-wireguard"));
    cluster.install(ON)?;
    cluster.api.helm(&["uninstall", "causeway"])?;
    set().context("the uninstall has cut the nodes off")?;

    cluster.install("encryption.enabled=false")?;
    let nodes = set()?["spec"]["template"]["spec"]["nodeSelector"].take();
    ensure!(nodes == json!({"causeway/unused": "true"}), "it is turned off, and runs on {nodes}");
    cluster.install("encryption.enabled=false")?;
    ensure!(set().is_err(), "the next upgrade has left it");

    let cleaning = Objects::of(&format!("{ON},cni.uninstall=true"));
    let annotations = &cleaning.get("DaemonSet", "causeway-wireguard")["metadata"]["annotations"];
    ensure!(annotations.is_null(), "it would outlive the datapath: {annotations}");
    Ok(())
}

/// There is no controller that would run the Job, so the test runs its command.
pub(super) fn no_label_and_no_lease_stays(cluster: &Cluster) -> Result<()> {
    const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/causeway-operator";
    let api = cluster.api;
    let values = "cni.uninstall=true,store.uninstall=true,store.tls.method=helm";
    cluster.install(values)?;
    let mut hooks = Objects::of(values);
    hooks.0.retain(|object| object["metadata"]["annotations"]["helm.sh/hook"] == "post-delete");
    cluster.apply(&hooks.0.iter().filter(|object| object["kind"] != "Job").cloned().collect::<Vec<_>>())?;
    api.log_in("causeway-uninstall")?;
    let mut set = hooks.get("DaemonSet", "causeway-uninstall").clone();
    let generation = api.get(&format!("{APPS}/daemonsets/causeway-uninstall"))?["metadata"]["generation"].take();
    set["status"] = json!({"observedGeneration": generation, "numberReady": 0, "desiredNumberScheduled": 0});
    api.apply_status(&format!("{APPS}/daemonsets"), &set)?;
    cluster.apply(&[
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "left", "labels": {"causeway/store": "true"}}}),
        json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "causeway-operator", "namespace": "kube-system"}}),
    ])?;
    let args = hooks.container("wait")["args"].as_array().context("the Job has no argument")?;
    let command = ["wait-for-nodes", "kube-system", "causeway-uninstall"];
    let command: Vec<&str> = command.into_iter().chain(args.iter().filter_map(Value::as_str)).collect();
    let traces = || {
        cluster.run("causeway-uninstall", &command)?;
        let has_label = api.get(NODES)?.to_string().contains(r#""causeway/store""#);
        anyhow::Ok([has_label, api.get(LEASE).is_ok(), api.get(&format!("{CORE}/secrets/causeway-store-ca")).is_ok()])
    };
    ensure!(traces()? == [true; 3], "a running store has lost its nodes or its authority");
    api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    let left = traces()?;
    ensure!(left == [false; 3], "the label, the Lease and the authority: {left:?}");
    Ok(())
}

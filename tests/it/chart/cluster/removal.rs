//! What an uninstall removes, and that nothing else does.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{APPS, CORE, Cluster};
use crate::chart::{MESH, Objects};

/// `helm template | kubectl apply` ran the cleaner beside the agents, and it struck when one of them restarted.
pub(super) fn only_an_uninstall_cleans_and_the_authority_stays(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let cleaner = |objects: &Objects| objects.get("DaemonSet", "causeway-uninstall").to_string();
    ensure!(cleaner(&Objects::of(MESH)) == "null", "a reinstall after a failed upgrade would cut off all pods");
    let mut hooks = Objects::of("cni.uninstall=true");
    ensure!(!cleaner(&hooks).contains("causeway-store"), "nobody asked to delete the store's data");
    ensure!(cleaner(&Objects::of("cni.uninstall=true,store.uninstall=true")).contains("=/host/lib/causeway-store"));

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
    cluster.install(values)
}

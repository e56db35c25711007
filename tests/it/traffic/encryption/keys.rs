//! Replaces keys.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use testbed::{Mesh, wait_until};

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::life::{NODES, shows};
use super::{CONVERGE, Method, restart_with, status};

pub(crate) fn write_ipsec_key(file: &Path, id: u8) -> Result<()> {
    let secret: String = rand::random::<[u8; 20]>().iter().map(|byte| format!("{byte:02x}")).collect();
    std::fs::write(file.with_extension("new"), format!("{id}+ rfc4106(gcm(aes)) {secret} 128\n"))?;
    Ok(std::fs::rename(file.with_extension("new"), file)?)
}

pub(super) fn rotate(mesh: &mut Mesh, method: &Method) -> Result<()> {
    match method {
        Method::Wireguard => wireguard(mesh),
        Method::Ipsec(file) => ipsec(mesh, file),
    }
}

/// Two nodes at once, while the agent of the third is down at first, and one of the two restarts.
fn wireguard(mesh: &mut Mesh) -> Result<()> {
    let keys = |mesh: &Mesh| NODES.map(|node| status(mesh, node).ok().map(|it| it["wireguard"]["interfaces"].clone()));
    let before = keys(mesh);
    mesh.agents.get_mut("east-2").context("an agent")?.stop()?;
    for node in ["east-1", "west-1"] {
        let refusal = mesh.causeway(mesh.node(node)?, &["encrypt", "rotate-key", "--timeout=0"]).err();
        ensure!(refusal.is_some_and(|error| error.to_string().contains("not done yet")), "{node} is done at once");
    }
    wait_until("the rotation waits for the node without an agent", CONVERGE, || {
        let status = status(mesh, "east-1")?;
        ensure!(status["wireguard"]["rotation-waits-for"] == serde_json::json!(["east/east-2"]), "{status}");
        Ok(())
    })?;
    restart_with(mesh, "east-1", &[])?;
    mesh.restart(|parts| parts.agents.get_mut("east-2"))?;
    wait_until("both rotations end", CONVERGE, || {
        NODES.into_iter().try_for_each(|node| {
            let it = &status(mesh, node)?["wireguard"];
            ensure!(it["rotation"] == "" && it["interfaces"][1]["peer-count"] == 0, "{node}: {it}");
            Ok(())
        })
    })?;
    let is_new = |(old, new): (&Option<serde_json::Value>, Option<serde_json::Value>)| {
        [0, 1].map(|at| old.as_ref().zip(new.as_ref()).map(|(old, new)| old[at]["public-key"] != new[at]["public-key"]))
    };
    let changed: Vec<_> = before.iter().zip(keys(mesh)).map(is_new).collect();
    ensure!(changed == [[Some(true); 2], [Some(false); 2], [Some(true); 2]], "the keys that are new: {changed:?}");
    Ok(())
}

/// One node reads the new key late, and another restarts meanwhile. Then the store is wiped.
fn ipsec(mesh: &mut Mesh, file: &Path) -> Result<()> {
    let wait_for = |mesh: &Mesh, nodes: &[&str], id: u8, count: u8| {
        wait_until(&format!("{nodes:?} use key {id}"), CONVERGE, || {
            nodes.iter().try_for_each(|node| {
                let it = &status(mesh, node)?["ipsec"];
                ensure!(it["key-id"] == id && it["keys-in-use"] == count, "{node}: {it}");
                Ok(())
            })
        })
    };
    write_ipsec_key(file, 15)?;
    shows(mesh, "east-1", "a new secret needs the next id; key 15 stays in use")?;
    mesh.agents.get_mut("west-1").context("an agent")?.pause()?;
    write_ipsec_key(file, 1)?;
    wait_for(mesh, &NODES[..2], 1, 2)?;
    restart_with(mesh, "east-1", &[])?;
    mesh.agents.get_mut("west-1").context("an agent")?.resume()?;
    wait_for(mesh, &NODES, 1, 2)?;
    wait_until("all packets have the new key", CONVERGE, || {
        NODES.into_iter().try_for_each(|node| {
            let policies = testbed::run(&mesh.node(node)?.netns, &["ip", "xfrm", "policy"])?;
            ensure!(policies.contains("spi 0x00000001") && !policies.contains("spi 0x0000000f"), "{policies}");
            Ok(())
        })
    })?;
    let (store, ledger) = mesh.store("east")?;
    store.kill().and_then(|()| store.wipe()).and_then(|()| store.restart(ledger))?;
    wait_until("the nodes are in the new store", CONVERGE, || {
        let keys = mesh.stores["east"].etcdctl(&["get", "--prefix", "--keys-only", "cilium/state/nodes/"])?;
        ensure!(keys.contains("east-1") && keys.contains("east-2"), "{keys}");
        Ok(())
    })?;
    let metrics = mesh.causeway(mesh.node("east-1")?, &["metrics", "list"])?;
    ensure!(metrics.contains("cilium_ipsec_xfrm_error") && metrics.contains("state_sequence"), "{metrics}");
    let it = &status(mesh, "east-1")?["ipsec"];
    ensure!(it["error-count"] == 0, "{it}");
    Ok(())
}

/// Regression: on a full disk the command printed the old key as the new one.
pub(super) fn a_rotation_that_cannot_save_fails(cluster: &Cluster) -> Result<()> {
    let file = cluster.mesh.node("east-1")?.lib_dir.join("wireguard-keys.json");
    let aside = file.with_extension("aside");
    std::fs::rename(&file, &aside)?;
    std::fs::create_dir(&file)?;
    let rotated = cluster.causeway("encrypt rotate-key");
    std::fs::remove_dir(&file)?;
    std::fs::rename(&aside, &file)?;
    let said = rotated.unwrap_or_else(|error| format!("it fails: {error:#}"));
    ensure!(said.starts_with("it fails") && said.contains("the old key stays"), "{said}");
    cluster.shows("statedb show alarms", "encryption/rotation")?;
    cluster.client.exchange(cluster.far.at(false, PORT)).map(drop)
}

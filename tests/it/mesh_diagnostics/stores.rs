//! A fault at each layer between the agents of east and a store. They read west with TLS, and north is a bare store.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::{Authority, Mesh, authority_file, wait_until};

use super::{WITHIN, expect, finds, is_healthy};

pub(super) fn paused(mesh: &mut Mesh) -> Result<()> {
    mesh.api_servers.get_mut("east").context("no API server")?.pause()?;
    finds(mesh, "store", "west", "TLS: no answer")?;
    mesh.api_servers.get_mut("east").context("no API server")?.resume()?;
    is_healthy(mesh)
}

/// Changes one thing at a time in the client file.
pub(super) fn connection(mesh: &Mesh) -> Result<()> {
    let (east, ours) = (mesh.cluster("east")?, mesh.plan.dir.join("certificates"));
    let (file, strangers) = (east.mesh.join("west"), mesh.plan.dir.join("strangers"));
    let good = fs::read_to_string(&file)?;
    Authority::new(&strangers, Vec::new())?.issue("local-east")?;
    let text = |path: std::path::PathBuf| path.display().to_string();
    let faults = [
        ("client-file", "endpoints".to_owned(), "endponts".to_owned(), "Configuration"),
        ("name", east.store_ip.to_string(), "west.invalid".to_owned(), "name is not resolved"),
        ("tcp", ":32379".to_owned(), ":32378".to_owned(), "Connection refused"),
        ("tls", text(authority_file(&ours)), text(authority_file(&strangers)), "TLS"),
        ("tls", text(ours.join("local-east")), text(strangers.join("local-east")), "certificate"),
        ("user", "local-east".to_owned(), "remote-east".to_owned(), "permission denied"),
    ];
    for (layer, old, new, message) in faults {
        ensure!(good.contains(&old), "no {old} in {good}");
        fs::write(&file, good.replace(&old, &new))?;
        let finding = finds(mesh, layer, "west", message)?;
        ensure!(finding["nodes"] == json!(["east-1", "east-2"]), "{finding}");
    }
    fs::write(&file, good)?;
    is_healthy(mesh)
}

/// Fills the store of north step by step.
pub(super) fn content(mesh: &mut Mesh) -> Result<()> {
    let file = mesh.cluster("east")?.mesh.join("north");
    fs::write(&file, format!("endpoints:\n- {}\n", mesh.stores["north"].endpoint))?;
    finds(mesh, "configuration", "north", "has not written its configuration")?;
    mesh.store("north")?.0.pause()?;
    finds(mesh, "store", "north", "no answer")?;
    mesh.store("north")?.0.resume()?;

    let put = |key: &str, value: serde_json::Value| mesh.stores["north"].etcdctl(&["put", key, &value.to_string()]);
    let config = |id: u32, canaries: bool| {
        put(
            "cilium/cluster-config/north",
            json!({"id": id, "capabilities": {"syncedCanaries": canaries, "maxConnectedClusters": 255}}),
        )
    };
    config(1, true)?;
    finds(mesh, "configuration", "north", "assigned to the local cluster")?;
    config(3, true)?;
    finds(mesh, "canaries", "north", "nodes, addresses, identities, services")?;
    wait_until("the views show it", WITHIN, || expect(mesh, "clustermesh status", false, &["north yes no"]))?;
    config(3, false)?;
    let node = json!({
        "Name": "n1", "Cluster": "north", "ClusterID": 3,
        "IPAddresses": [{"Type": "InternalIP", "IP": "192.168.240.31"}],
        "IPv4AllocCIDR": {"IP": "10.1.0.0", "Mask": "//8AAA=="},
    });
    put("cilium/state/nodes/v1/north/n1", node)?;
    finds(mesh, "ranges", "north", "10.1.0.0/16 overlaps")?;

    // Nobody writes a heartbeat there.
    wait_until("north is late", Duration::from_secs(150), || {
        expect(mesh, "clustermesh status --all-nodes", false, &["north yes yes 9"])
    })?;
    finds(mesh, "staleness", "north", "no heartbeat")?;
    fs::remove_file(file)?;
    is_healthy(mesh)
}

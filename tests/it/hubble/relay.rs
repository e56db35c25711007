//! The relay, while nodes and clusters come, hang and go.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::Scene;
use super::scene::issue_certificates;
use crate::traffic::peer::PORT;

pub(super) fn merges_by_time(scene: &mut Scene) -> Result<()> {
    // The scene's first connection may have been recorded before its node knew the name of the other pod.
    let since = scene.now()?;
    (0..10).try_for_each(|_| scene.client.connect(scene.db.at(false, PORT)).map(drop))?;
    let flags = &format!("--since {since} --to-pod demo/db --tcp-flags syn -4");
    wait_until("both nodes have the connections", SETTLE, || {
        ensure!(scene.flows(flags)?.len() >= 20);
        Ok(())
    })?;
    let flows = scene.flows(flags)?;
    let nodes: Vec<_> = flows.iter().rev().map(|flow| flow["node_name"].as_str()).collect();
    ensure!(nodes == [Some("west/west-1"), Some("east/east-1")].repeat(10), "{nodes:?}");
    Ok(())
}

/// A certificate of the common authority is not enough to read another cluster, and without one nobody reads anything.
pub(super) fn needs_the_owners_consent(scene: &mut Scene) -> Result<()> {
    let mut relay = scene.start_relay("west-1", &[&scene.binary(), "hubble", "relay"])?;
    wait_until("east refuses west's relay", SETTLE, || {
        let text = scene.hubble_on("west-1", "observe --all --print-node-name")?;
        ensure!(text.contains("[west/west-1]") && !text.contains("[east/"), "{text}");
        ensure!(text.contains("does not show its flows to west"), "{text}");
        Ok(())
    })?;
    relay.kill()?;
    let (address, folder) = (scene.mesh.node("east-2")?.ipv4, scene.folder.path().display());
    let line = format!(
        "status --server {address}:4244 --tls-ca-cert-files {folder}/ca.crt --tls-server-name east-2.east.hubble-grpc.cilium.io"
    );
    ensure!(scene.hubble(&line).is_err(), "a client without a certificate was served");
    scene
        .hubble(&format!("{line} --tls-client-cert-file {folder}/tls.crt --tls-client-key-file {folder}/tls.key"))
        .map(drop)
}

/// The others' flows keep coming, and when the node is back, a reader gets what it has seen in the meantime.
pub(super) fn names_a_silent_node(scene: &mut Scene) -> Result<()> {
    let words = [&scene.binary(), "hubble", "observe", "--since", "1m", "-f", "--print-node-name", "--protocol", "udp"];
    let (mut reader, log) = (scene.spawn("east-1", "follower", &words)?, scene.file("east-1-follower"));
    let has = |parts: &[&str]| {
        wait_until(&format!("the reader shows {parts:?}"), SETTLE * 2, || {
            let text = fs::read_to_string(&log)?;
            ensure!(text.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{text}");
            Ok(())
        })
    };
    scene.client.udp(scene.db.at(false, 7000))?.send(b"x")?;
    has(&["[west/west-1]", "demo/db:7000"])?;
    scene.agent("west-1")?.pause()?;
    let meanwhile = (|| {
        scene.client.udp(scene.db.at(false, 7001))?.send(b"x")?;
        has(&["[east/east-1]", "demo/db:7001"])?;
        has(&["unavailable", "west/west-1"])?;
        scene.shows("status", "  - west/west-1")
    })();
    scene.agent("west-1")?.resume()?;
    meanwhile?;
    has(&["[west/west-1]", "demo/db:7001"])?;
    ensure!(fs::read_to_string(&log)?.matches("-> demo/db:7000").count() == 2, "a flow came twice");
    reader.kill()
}

/// With a new authority, an agent that starts is reached by the old relay, and an old agent by a new client.
pub(super) fn follows_certificates(scene: &mut Scene) -> Result<()> {
    issue_certificates(scene.folder.path())?;
    scene.restart_agent("east-2", &[])?;
    scene.client.udp(scene.web.at(false, 7002))?.send(b"x")?;
    scene.flow("--to-port 7002", &json!({"node_name": "east/east-2"}))?;
    let (address, folder) = (scene.mesh.node("west-2")?.ipv4, scene.folder.path().display());
    let line = format!(
        "status --server {address}:4244 --tls-ca-cert-files {folder}/ca.crt --tls-server-name west-2.west.hubble-grpc.cilium.io \
         --tls-client-cert-file {folder}/tls.crt --tls-client-key-file {folder}/tls.key"
    );
    scene.shows(&line, "Ok").map(drop)
}

/// A cluster that has never answered has no nodes to name, so it is named itself.
pub(super) fn names_a_lost_cluster(scene: &mut Scene) -> Result<()> {
    let east = scene.mesh.cluster("east")?;
    fs::write(east.mesh.join("north"), format!("endpoints: [http://{}:1]", east.store_ip))?;
    scene.shows("list nodes", "north/*: the cluster is not connected")?;
    scene.shows("observe", "north/*")?;
    scene.mesh.disconnect("east", "west")?;
    scene.shows("status", "Connected Nodes: 2/3").map(drop)
}

//! What happens when there are more flows than fit: readers are told, and drops are kept on disk.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::Scene;
use super::scene::CAPACITY;
use crate::traffic::drops::Reason;

/// A reader that stands still is told how many flows it has missed; the recorder does not wait for it.
///
/// cilium/cilium#15112, #34981: a report for each lost flow, and ever more of them after one peak. cilium/cilium#17036, #19202,
/// #46584, cilium/hubble#1737: errors and losses for everybody who reads up to the oldest flow of a full ring.
pub(super) fn losses_are_exact(scene: &mut Scene) -> Result<()> {
    let (socket, binary) = (scene.socket("east-1")?, scene.binary());
    let seen = |scene: &Scene| {
        let status: Value = serde_json::from_str(&scene.hubble(&format!("status -o json --server {socket}"))?)?;
        anyhow::Ok(status["seen_flows"].as_str().context("a number of flows")?.parse::<u64>()?)
    };
    let log = scene.file("east-1-reader");
    let read = || {
        let lines: Vec<Value> =
            fs::read_to_string(&log)?.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let lost = lines.iter().filter_map(|line| line["lost_events"]["num_events_lost"].as_str()?.parse::<u64>().ok());
        anyhow::Ok((lines.iter().filter(|line| line["flow"].is_object()).count() as u64, lost.sum::<u64>()))
    };
    ensure!(seen(scene)? < CAPACITY as u64 * 3 / 4, "the reader would not begin with the first flow");
    let mut reader = scene.spawn(
        "east-1",
        "reader",
        &[&binary, "hubble", "observe", "-f", "--all", "-o", "json", "--server", &socket],
    )?;
    let at_first = seen(scene)?;
    wait_until("the reader has begun", SETTLE, || {
        ensure!(read()?.0 >= at_first);
        Ok(())
    })?;
    ensure!(read()?.1 == 0, "a loss is reported where there is none");
    let paused = Instant::now();
    reader.pause()?;
    // More than the buffers of the connection hold, in parts that the kernel's ring holds.
    for part in 0..10 {
        let before = seen(scene)?;
        flood(scene, 10_000 + part * 1000, 1000)?;
        wait_until("the flows are recorded", SETTLE, || {
            ensure!(seen(scene)? >= before + 1000);
            Ok(())
        })?;
    }
    reader.resume()?;
    wait_until("flows and losses add up", SETTLE * 2, || {
        let ((flows, lost), seen) = (read()?, seen(scene)?);
        ensure!(lost > 0 && flows + lost == seen, "{flows} flows and {lost} lost, of {seen}");
        Ok(())
    })?;
    let (reports, lost) = (fs::read_to_string(&log)?.matches("lost_events").count(), read()?.1);
    ensure!(reports as u64 <= 1 + paused.elapsed().as_secs(), "{reports} reports, more than one a second");
    flood(scene, 20_000, 100)?;
    wait_until("the reader has recovered", SETTLE, || {
        ensure!(read()? == (seen(scene)? - lost, lost));
        Ok(())
    })?;
    for flags in ["--all", "--last 200 --verdict AUDIT", "--since 10m --protocol http"] {
        let text = scene.hubble(&format!("observe {flags} --server {socket}"))?;
        ensure!(!text.contains("LOST"), "{flags}: a loss is reported where there is none: {text}");
    }
    reader.kill()
}

pub(super) fn drops_outlive_ring_and_agent(scene: &mut Scene) -> Result<()> {
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "enableDefaultDeny": {"egress": false},
        "egressDeny": [{"toPorts": [{"ports": [{"port": "7003"}]}]}]});
    scene.mesh.manifests("east")?.policy("demo", "remembered", &spec)?;
    wait_until("the policy applies", SETTLE, || scene.client.is_dropped(scene.web.at(false, 7003), Reason::Policy))?;
    let drop = scene.flow("--to-port 7003 -t drop", &json!({"egress_denied_by": [{"name": "remembered"}]}))?;
    let is_found_once = |scene: &Scene| {
        let flags = format!("--since 6h --uuid {}", drop["uuid"]);
        wait_until("the drop is remembered", SETTLE, || {
            ensure!(scene.flows(&flags)? == std::slice::from_ref(&drop));
            Ok(())
        })
    };
    is_found_once(scene)?;
    flood(scene, 30_000, CAPACITY as u16)?;
    wait_until("the ring has forgotten", SETTLE, || {
        ensure!(scene.flows("--all --to-port 7003")?.is_empty());
        Ok(())
    })?;
    is_found_once(scene)?;
    // As after a power cut, the file ends within a frame.
    for file in fs::read_dir(scene.mesh.node("east-1")?.lib_dir.join("hubble"))? {
        fs::OpenOptions::new().append(true).open(file?.path())?.write_all(&[200, 0, 0, 0, 1, 2, 3, 4, 5])?;
    }
    scene.restart_agent("east-1", &[])?;
    is_found_once(scene)?;
    // cilium/hubble#911: after the restart of one agent, the relay told a thousand times the true rate.
    let status: Value = serde_json::from_str(&scene.hubble("status -o json")?)?;
    let seen: f64 = status["seen_flows"].as_str().context("a number of flows")?.parse()?;
    ensure!(status["flows_rate"].as_f64().is_some_and(|rate| rate < seen / 5.0), "{status}");
    Ok(())
}

/// Sends a datagram to each of so many ports, for a flow each.
pub(super) fn flood(scene: &Scene, first: u16, count: u16) -> Result<()> {
    let socket = scene.client.enter(|| UdpSocket::bind("0.0.0.0:0"))?;
    (first..first + count)
        .try_for_each(|port| Ok(socket.send_to(b"x", SocketAddr::new(scene.web.ip(false), port)).map(drop)?))
}

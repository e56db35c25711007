//! What pods see of Services.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::{demo::SETTLE, wait_until};

use super::cluster::Cluster;
use super::peer::{Connection, PORT};

pub(super) fn refusals(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let service = cluster.service(ipv6, "", &json!({}))?;
    cluster.client.is_refused(service.cluster_ip)?;
    for backend in [&cluster.near, &cluster.far, &cluster.client] {
        cluster.set_backend(&service, backend.at(ipv6, 9))?;
        cluster.client.is_refused(service.cluster_ip)?;
    }
    Ok(())
}

pub(super) fn selection(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let reached = |more| -> Result<BTreeSet<String>> {
        let service = cluster.service(ipv6, "tier=web", &more)?;
        (0..30).map(|_| Ok(cluster.client.connect(service.cluster_ip)?.server)).collect()
    };
    ensure!(reached(json!({}))?.len() == 2, "control: both backends answer");
    ensure!(reached(json!({"sessionAffinity": "ClientIP"}))?.len() == 1, "the client changes its backend");
    ensure!(reached(json!({"internalTrafficPolicy": "Local"}))?.iter().eq(["near"]), "another node's backend answers");
    cluster.shows("bpf affinity list", &format!("{} revnat=", cluster.client.ip(ipv6)))
}

pub(super) fn one_port_for_two_services(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let through_service =
        || cluster.client.connect_from(6300, cluster.service(ipv6, "app=far", &json!({}))?.cluster_ip);
    [through_service()?, through_service()?].iter().try_for_each(Connection::echo)
}

pub(super) fn monitor(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let service = cluster.service(ipv6, "app=far", &json!({}))?;
    let (binary, socket) = (cluster.mesh.binaries.causeway.display(), cluster.mesh.node("east-1")?.socket.display());
    let (node, script) = (&cluster.nodes[0], format!("CAUSEWAY_SOCK={socket} timeout 1 {binary} monitor | cat"));
    let parts = [
        "translated to".to_owned(),
        format!("{}:80 ", service.cluster_ip.ip()),
        cluster.far.at(ipv6, PORT).to_string(),
    ];
    wait_until("the monitor names the translation", SETTLE * 2, || {
        std::thread::scope(|scope| {
            let monitor = scope.spawn(|| node.run(&script));
            while !monitor.is_finished() {
                cluster.client.connect(service.cluster_ip)?;
                std::thread::sleep(std::time::Duration::from_millis(200));
            }
            let text = monitor.join().expect("it does not panic")?;
            ensure!(text.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{text}");
            ensure!(!text.contains(&format!("{}:{PORT}", service.cluster_ip.ip())), "half translated: {text}");
            Ok(())
        })
    })
}

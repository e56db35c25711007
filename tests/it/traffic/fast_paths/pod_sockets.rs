//! `--bpf-lb-sock`.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::traffic::cluster::Cluster;
use crate::traffic::peer::{ANSWER, PORT};

pub(super) fn get_backends_unless_the_client_matters(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, outside, .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({}))?;
    client.is_refused(service.cluster_ip)?;
    for backend in [far, near, client].map(|pod| pod.at(ipv6, PORT)) {
        cluster.set_backend(&service, backend)?;
        let connection = client.exchange(service.cluster_ip)?;
        ensure!(connection.stream.peer_addr()? == service.cluster_ip, "the process sees the backend");
        let in_kernel = client.run(&format!("ss -Htn sport = {}", connection.stream.local_addr()?.port()))?;
        ensure!(in_kernel.contains(&backend.to_string()), "the socket is not connected to {backend}: {in_kernel}");
    }
    // The host outside is in the same cgroup, but is no pod.
    cluster.set_backend(&service, outside.at(ipv6, PORT))?;
    ensure!(outside.failure(service.cluster_ip, Duration::from_millis(200))?.is_some(), "another namespace is served");

    // A connected UDP socket must not stay with a backend that is gone (Cilium's issues 27300 and 48244).
    let datagrams = client.udp(service.cluster_ip)?;
    for pod in [far, near] {
        let server = pod.enter(|| UdpSocket::bind(pod.at(ipv6, 0)))?;
        server.set_read_timeout(Some(ANSWER))?;
        cluster.set_backend(&service, server.local_addr()?)?;
        (0..10).try_for_each(|_| datagrams.send(b"x").and_then(|_| server.recv(&mut [0])).map(drop))?;
    }

    let sticky = cluster.service(ipv6, "tier=web", &json!({"sessionAffinity": "ClientIP"}))?;
    let reached = (0..16).map(|_| Ok(client.connect(sticky.cluster_ip)?.server)).collect::<Result<BTreeSet<_>>>()?;
    ensure!(reached.len() == 1, "in spite of its affinity the client reaches {reached:?}");
    Ok(())
}

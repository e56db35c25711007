//! Connections live as long as their ends want.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::cluster::Cluster;
use super::peer::{ANSWER, PORT};

/// Small maps, and a short memory of closed connections.
pub(super) const FLAGS: [&str; 4] = [
    "--bpf-ct-global-tcp-max=4096",
    "--bpf-ct-global-any-max=4096",
    "--bpf-nat-global-max=8192",
    "--bpf-ct-timeout-regular-tcp-fin=1s",
];

pub(super) fn a_backend_that_is_not_ready_keeps_them(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, outside, nodes: [node, _], .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({"type": "LoadBalancer"}))?;
    let (old, new) = (far.at(ipv6, PORT), near.at(ipv6, PORT));
    let clients = [(client, service.cluster_ip), (node, service.cluster_ip), (outside, service.balancer)];
    for is_terminating in [false, true] {
        cluster.set_backend(&service, old)?;
        let open: Vec<_> = clients.iter().map(|(from, to)| from.connect(*to)).collect::<Result<_>>()?;
        let conditions = json!({"ready": false, "serving": false, "terminating": is_terminating});
        cluster.set_backends(&service, &[(new, json!({})), (old, conditions)])?;
        for ((from, to), open) in clients.iter().zip(open) {
            ensure!(from.connect(*to)?.server == "near" && open.server == "far");
            open.echo().with_context(|| format!("the open connection from {}", from.netns))?;
        }
    }
    Ok(())
}

/// The answer takes three times as long as a closed connection is remembered. A backend that is chosen anew would reset it.
pub(super) fn a_half_closed_one_keeps_its_backend(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, outside, .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({"type": "LoadBalancer"}))?;
    let slow = far.at(ipv6, 8081);
    let server = far.enter(|| TcpListener::bind(slow))?;
    cluster.set_backend(&service, slow)?;
    let mut pairs = Vec::new();
    for (from, to) in [(client, service.cluster_ip), (outside, service.balancer)] {
        let stream = from.enter(|| std::net::TcpStream::connect_timeout(&to, ANSWER))?;
        stream.set_read_timeout(Some(ANSWER))?;
        stream.shutdown(Shutdown::Write)?;
        pairs.push((stream, server.accept()?.0));
    }
    cluster.set_backends(&service, &[(near.at(ipv6, 8081), json!({})), (slow, json!({"ready": false}))])?;
    for pause in [3, 0, 0] {
        std::thread::sleep(Duration::from_secs(pause));
        for (client, server) in &mut pairs {
            // More than a window, so that the client's acknowledgements must arrive.
            let (sent, mut got) = (vec![7; 300_000], vec![0; 300_000]);
            server.set_write_timeout(Some(ANSWER))?;
            std::thread::scope(|scope| {
                scope.spawn(|| server.write_all(&sent));
                client.read_exact(&mut got)
            })?;
        }
    }
    Ok(())
}

pub(super) fn datagrams_do_not_evict_them(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, outside, .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({"type": "LoadBalancer"}))?;
    cluster.set_backend(&service, far.at(ipv6, PORT))?;
    let ways = [(client, service.cluster_ip), (outside, service.balancer), (client, outside.at(ipv6, PORT))];
    let idle: Vec<_> = ways.iter().map(|(from, to)| from.connect(*to)).collect::<Result<_>>()?;
    cluster
        .set_backends(&service, &[(near.at(ipv6, PORT), json!({})), (far.at(ipv6, PORT), json!({"ready": false}))])?;
    let socket = client.enter(|| std::net::UdpSocket::bind(client.at(ipv6, 0)))?;
    for port in 10_000..40_000 {
        // Twice, because the kernel keeps entries that were used again for longer.
        for _ in 0..2 {
            socket.send_to(b"x", outside.at(ipv6, port))?;
        }
    }
    idle.iter().try_for_each(|connection| connection.echo())?;
    cluster.shows("status --verbose", &format!("the map ct_any{} has", if ipv6 { 6 } else { 4 }))
}

//! What pods see of Services.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use serde_json::json;
use socket2::{Domain, Socket, Type};

use super::cluster::Cluster;
use super::peer::{ANSWER, Connection};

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
    let client = &cluster.client;
    let connect = |to: SocketAddr| {
        let socket = client.enter(|| Socket::new(Domain::for_address(to), Type::STREAM, None))?;
        socket.set_reuse_address(true)?;
        socket.bind(&client.at(ipv6, 6300).into())?;
        socket.connect_timeout(&to.into(), ANSWER)?;
        Connection::new(socket.into())
    };
    let through_service = || connect(cluster.service(ipv6, "app=far", &json!({}))?.cluster_ip);
    [through_service()?, through_service()?].iter().try_for_each(Connection::echo)
}

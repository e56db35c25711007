//! Finds the pod of `causeway connectivity serve` on another host, among the addresses that the agent knows.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Result, bail};
use api::{Identity, IpEntry, paths};

use super::super::options::Options;
use super::super::topology::{Party, Role};
use super::Host;

/// The pod has this label if its cluster offers it as a global Service.
pub(super) const EXPORTED: &str = "exported";
/// The default port of the operator's API.
const OPERATOR_PORT: u16 = 9234;

/// Whether the operator runs on this host. Only then does it see a Service among this host's manifests, and export it.
pub(super) async fn has_operator() -> bool {
    tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, OPERATOR_PORT)).await.is_ok()
}

/// The pod in the cluster of `--multi-cluster`, else in this one; and whether it is exported.
pub(super) async fn find(host: &Host, options: &Options) -> Result<Option<(Party, bool)>> {
    let cluster = options.multi_cluster.as_deref().unwrap_or(host.option("cluster-name"));
    let (entries, nodes): (Vec<IpEntry>, Vec<api::Node>) =
        (host.socket.get(paths::IP).await?, host.socket.get(paths::NODES).await?);
    let is_served = |entry: &&IpEntry| {
        let (namespace, name) = (entry.metadata.namespace.as_deref(), entry.metadata.name.as_deref());
        !options.single_node && (namespace, name) == (Some(&host.namespace), Some(Role::OtherEcho.name()))
    };
    let served: Vec<_> = entries.iter().filter(is_served).collect();
    for node in &nodes {
        let Some((_, name)) = node.name.split_once('/').filter(|(of, _)| *of == cluster) else { continue };
        let addresses = [&node.primary_address.ipv4, &node.primary_address.ipv6];
        let is_there = |entry: &&&IpEntry| {
            addresses.into_iter().flatten().any(|address| Some(&address.ip) == entry.host_ip.as_ref())
        };
        let there: Vec<_> = served.iter().filter(is_there).collect();
        let is_this_host = options.multi_cluster.is_none() && name == host.option("node-name");
        let Some(first) = there.first().filter(|_| !is_this_host) else { continue };
        let identity: Option<Identity> = host.socket.find(&format!("{}/{}", paths::IDENTITY, first.identity)).await?;
        let is_exported = identity.is_some_and(|identity| identity.labels.contains(&format!("k8s:{EXPORTED}=true")));
        let mut ips: Vec<IpAddr> =
            there.iter().filter_map(|entry| entry.cidr.split('/').next()?.parse().ok()).collect();
        ips.sort();
        let pod = Party::pod(Role::OtherEcho, cluster, name, ips);
        return Ok(Some((
            Party { is_remote: options.multi_cluster.is_some(), is_controlled: false, ..pod },
            is_exported,
        )));
    }
    if options.multi_cluster.is_some() {
        bail!(
            "this node knows no echo pod of cluster {cluster}: run `causeway connectivity serve` on a host there. \
             If it runs, `causeway doctor` says why its pod is not known here"
        );
    }
    Ok(None)
}

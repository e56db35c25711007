//! The address at which a member on this node is reached.

use std::net::{IpAddr, UdpSocket};

use anyhow::{Context, Result};
use k8s::Connection;
use serde_json::Value;

pub(super) async fn find(connection: &Connection, node: &str) -> Result<IpAddr> {
    let node = connection.get(&format!("/api/v1/nodes/{node}")).await.context("read this Node")?;
    let address = addresses(&node.unwrap_or_default()).into_iter().find(is_local).or_else(default_address);
    address.context("this machine has no address of its Node, and no default route")
}

/// The addresses of a Node: internal before external ones, and IPv4 before IPv6.
fn addresses(node: &Value) -> Vec<IpAddr> {
    let read =
        |entry: &Value| Some((entry["type"] != "InternalIP", entry["address"].as_str()?.parse::<IpAddr>().ok()?));
    let mut found: Vec<_> = node["status"]["addresses"].as_array().into_iter().flatten().filter_map(read).collect();
    found.sort_by_key(|(is_external, ip)| (*is_external, ip.is_ipv6()));
    found.into_iter().map(|(_, ip)| ip).collect()
}

/// With an external cloud provider, a Node has no address until a controller runs, and that may need the pod network.
fn default_address() -> Option<IpAddr> {
    let device = netlink::Netlink::open().ok()?.underlay(None).ok()??;
    device.ipv4.map(IpAddr::V4).or(device.ipv6.map(IpAddr::V6)).filter(is_local)
}

pub(super) fn is_local(address: &IpAddr) -> bool {
    UdpSocket::bind((*address, 0)).is_ok()
}

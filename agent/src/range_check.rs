//! Checks the pod ranges in the options: pods can use them, and nothing else does.

use std::net::IpAddr;

use anyhow::{Result, bail, ensure};
use model::Prefix;
use netlink::Netlink;

use crate::Args;

/// Checks the ranges against the other options, the addresses that pods already have, and this node's networks.
pub(crate) fn check(args: &Args, netlink: &mut Netlink) -> Result<()> {
    check_options(args)?;
    // This only reads the file: an agent must not start if its ranges do not match the addresses in use.
    ipam::Ipam::open(args.ipv4_range.into_iter().chain(args.ipv6_range), &args.state_dir.join("ipam.json"))?;
    check_against_node(args, netlink)
}

/// Checks the options against each other.
pub(crate) fn check_options(args: &Args) -> Result<()> {
    for (range, ipv4) in [(args.ipv4_range, true), (args.ipv6_range, false)] {
        if let Some(range) = range.filter(|range| range.is_ipv4() != ipv4) {
            let (is, other) = if ipv4 { ("IPv6", "--ipv6-range") } else { ("IPv4", "--ipv4-range") };
            bail!("--ipv{}-range {range} is {is}: give it as {other}", if ipv4 { 4 } else { 6 });
        }
    }
    let services =
        [("--ipv4-service-range", &args.ipv4_service_range), ("--ipv6-service-range", &args.ipv6_service_range)];
    for (option, text) in services {
        let Some(service) = service_range(option, text)? else { continue };
        for (pods, range) in ranges(args) {
            disjoint(pods, range, &format!("{option} {service}"), service)?;
        }
    }
    let nodes = args.ipv4_node.map(IpAddr::V4).into_iter().chain(args.ipv6_node.map(IpAddr::V6));
    for node in nodes {
        for (pods, range) in ranges(args) {
            disjoint(pods, range, &format!("the node's own address {node}"), node.into())?;
        }
    }
    Ok(())
}

/// Checks the ranges against the networks of this node's devices.
fn check_against_node(args: &Args, netlink: &mut Netlink) -> Result<()> {
    let links = netlink.links()?;
    for (index, net) in netlink.addresses(None)? {
        let name = links.iter().find(|link| link.index == index).map_or("", |link| link.name.as_str());
        // Skip the agent's own devices of an earlier run, and the interfaces of pods.
        let ours = datapath::SHARED_DEVICES.contains(&name);
        let Ok(network) = Prefix::try_new(net.addr(), net.prefix_len()) else { continue };
        let link_local = matches!(net.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local());
        if ours || link_local || name.starts_with("lxc") {
            continue;
        }
        for (pods, range) in ranges(args) {
            disjoint(pods, range, &format!("the network {net} of device {name}"), network)?;
        }
    }
    Ok(())
}

fn ranges(args: &Args) -> impl Iterator<Item = (&'static str, Prefix)> {
    let named = [("--ipv4-range", args.ipv4_range), ("--ipv6-range", args.ipv6_range)];
    named.into_iter().filter_map(|(name, range)| Some((name, range?)))
}

fn disjoint(option: &str, range: Prefix, what: &str, other: Prefix) -> Result<()> {
    ensure!(
        !range.covers(other) && !other.covers(range),
        "{option} {range} overlaps {what}: packets for one would reach the other; choose a range that overlaps nothing"
    );
    Ok(())
}

fn service_range(option: &str, text: &str) -> Result<Option<Prefix>> {
    // In Cilium, "auto" takes the range from Kubernetes. Without an API server it is unknown.
    if text == "auto" {
        return Ok(None);
    }
    let ipv4 = option.contains("ipv4");
    match text.parse::<Prefix>() {
        Ok(prefix) if prefix.is_ipv4() == ipv4 => Ok(Some(prefix)),
        Ok(prefix) => bail!("{option} {prefix} is of the other family"),
        Err(error) => bail!("{option}: {error}; give a prefix or auto"),
    }
}

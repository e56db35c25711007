//! Fills in options that the user did not set: the node's addresses, its device, and where pod ranges come from.

use std::net::IpAddr;

use anyhow::{Context, Result};
use model::NewDefault;
use netlink::{Netlink, RouteSource};
use tracing::field::display;
use traffic::device_list;

use crate::{Args, remembered_defaults};

/// Returns the options with defaults derived from this machine and from the other options.
///
/// # Errors
///
/// When neither the options nor the kernel tell the node's address.
pub(crate) fn complete(args: &Args, netlink: &mut Netlink) -> Result<Args> {
    let ranged = args.ipv4_range.is_some() || args.ipv6_range.is_some();
    let ipam = args.ipam.unwrap_or(if ranged { ipam::Mode::Static } else { ipam::Mode::ClusterPool });
    let mut args = Args { ipam: Some(ipam), ..args.clone() };
    if args.underlay_protocol == "auto" {
        let mut known = known_addresses(&args);
        if known.iter().all(IpAddr::is_ipv6) && args.node_ips.is_empty() {
            let device = args.devices.as_deref().filter(|list| !device_list::is_pattern(list));
            let found = netlink.underlay(device).ok().flatten();
            known.extend(
                found.iter().flat_map(|found| [found.ipv4.map(IpAddr::V4), found.ipv6.map(IpAddr::V6)]).flatten(),
            );
        }
        let only_ipv6 = !known.is_empty() && known.iter().all(IpAddr::is_ipv6);
        args.underlay_protocol = if only_ipv6 { "ipv6" } else { "ipv4" }.to_owned();
    }
    for ip in args.node_ips.clone() {
        match ip {
            IpAddr::V4(ip) => args.ipv4_node = args.ipv4_node.or(Some(ip)),
            IpAddr::V6(ip) if args.has_ipv6_underlay() => args.ipv6_node = args.ipv6_node.or(Some(ip)),
            IpAddr::V6(_) => {}
        }
    }
    if let Some(list) = args.devices.clone().filter(|list| device_list::is_pattern(list)) {
        args.devices = Some(device(&list, args.node_ip().ok(), netlink)?);
    }
    if args.node_ip().is_ok() {
        // A user who sets one address means it alone, so no other address is published.
        return Ok(args);
    }
    let (option, family) = if args.has_ipv6_underlay() { ("--ipv6-node", "IPv6") } else { ("--ipv4-node", "IPv4") };
    // The start refuses a damaged file later, after the checks of its directory.
    let defaults = remembered_defaults::find(&args).unwrap_or_default();
    let taken = if defaults.have(NewDefault::SourcesByRoute) { RouteSource::Always } else { RouteSource::IfPrimary };
    let found =
        netlink.underlay_with(args.devices.as_deref(), taken).context("--devices: look up the node's address")?;
    let found = found
        .with_context(|| format!("the node's address is unknown, because there is no default route: set {option}"))?;
    let name = &found.link.name;
    (args.ipv4_node, args.ipv6_node) = (args.ipv4_node.or(found.ipv4), args.ipv6_node.or(found.ipv6));
    anyhow::ensure!(
        args.node_ip().is_ok(),
        "device {name} has no {family} address, and the tunnel runs over {family}: give {option} or --devices"
    );
    let (ipv4, ipv6) = (args.ipv4_node.map(display), args.ipv6_node.map(display));
    tracing::info!(device = name, ipv4, ipv6, "found the node's addresses");
    Ok(args)
}

fn known_addresses(args: &Args) -> Vec<IpAddr> {
    let given = args.ipv4_node.map(IpAddr::V4).into_iter().chain(args.ipv6_node.map(IpAddr::V6));
    given.chain(args.node_ips.iter().copied()).collect()
}

/// Chooses the device that leads to other nodes: the one with the node's address, else that of the default route.
fn device(list: &str, node: Option<IpAddr>, netlink: &mut Netlink) -> Result<String> {
    let links = netlink.links().context("list network devices")?;
    let preferred = match node {
        Some(ip) => {
            let holder =
                netlink.addresses(None).context("list addresses")?.into_iter().find(|(_, net)| net.addr() == ip);
            let holder = links.iter().find(|link| holder.is_some_and(|(index, _)| link.index == index));
            let carrier = holder.map(|link| netlink.carrier(link.clone(), |link| !datapath::is_for_pods(&link.name)));
            carrier.transpose().context("look up the default route")?.map(|link| link.name)
        }
        None => netlink.underlay(None).context("look up the default route")?.map(|found| found.link.name),
    };
    let names: Vec<&str> = links.iter().map(|link| link.name.as_str()).collect();
    let chosen = device_list::choose(list, &names, preferred.as_deref());
    let chosen =
        chosen.with_context(|| format!("--devices {list}: there is no such device, only {}", names.join(", ")))?;
    Ok(chosen.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The chart passed the node's first address as `--ipv4-node`, so agents crashed where that was an IPv6 address.
    #[test]
    fn the_node_has_the_address_of_the_tunnels_version() {
        for (words, expected) in [
            ("--underlay-protocol=auto --node-ips=2001:db8::1,192.0.2.1", "192.0.2.1"),
            ("--underlay-protocol=auto --node-ips=2001:db8::1", "2001:db8::1"),
            ("--underlay-protocol=ipv6 --node-ips=192.0.2.1,2001:db8::1", "2001:db8::1"),
            ("--underlay-protocol=auto --node-ips=192.0.2.1 --ipv4-node=192.0.2.9", "192.0.2.9"),
        ] {
            let args = Args::of_words(&words.split(' ').collect::<Vec<_>>());
            let args = complete(&args, &mut Netlink::open().unwrap()).unwrap();
            assert_eq!(args.node_ip().unwrap().to_string(), expected, "{words}");
        }
    }
}

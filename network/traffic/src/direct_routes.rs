//! With native routing: a route to the pods of each other node, through that node.
//!
//! The kernel is asked each time, because it drops such routes without a word when their device goes down.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use ipnet::IpNet;
use model::{AddressKind, Node, Source};
use netlink::Netlink;
use statedb::Snapshot;
use tables::NodeRow;

use super::alarm::Notice;

pub(super) fn update(nodes: &Snapshot<NodeRow>, own: &Node, skips_unreachable: bool) -> Result<()> {
    let mut wanted = BTreeMap::new();
    for NodeRow { node } in nodes.iter().map(|row| &**row).filter(|row| row.node.source != Source::Local) {
        for cidr in node
            .pod_cidrs()
            .filter(|cidr| cidr.bits() > 0 && own.pod_cidrs().any(|own| own.is_ipv4() == cidr.is_ipv4()))
        {
            let via = node.ips(AddressKind::InternalIp).find(|ip| ip.is_ipv4() == cidr.is_ipv4());
            if !own.pod_cidrs().any(|own| own.covers(cidr)) {
                wanted.insert(IpNet::new(cidr.addr(), cidr.bits())?, (via, node));
            }
        }
    }
    let mut netlink = Netlink::open()?;
    let (mut present, mut result) = (netlink.node_routes()?, Ok(()));
    for (cidr, (via, node)) in wanted {
        if present.remove(&cidr).is_some_and(|known| Some(known) == via) {
            continue;
        }
        let added =
            via.context("it has no address of that family").and_then(|via| Ok(netlink.ensure_node_route(cidr, via)?));
        let advice = "if a router leads there, set --direct-routing-skip-unreachable";
        result = result
            .and(added.with_context(|| Notice(format!("no direct route to {cidr} of node {} ({advice})", node.name))));
    }
    if nodes.is_initialised() {
        present.into_keys().try_for_each(|cidr| netlink.delete_node_route(cidr))?;
    }
    if skips_unreachable { Ok(()) } else { result }
}

//! The underlay: in a namespace of its own a bridge for each cluster, with a link to every node and store, and a bridge
//! between the clusters, with a link to each of theirs.

use std::net::IpAddr;

use anyhow::{Context, Result};
use ipnet::IpNet;
use netlink::{Namespace, Netlink, PeerSpec, VethSpec};

use crate::{ClusterPlan, Ledger, NodePlan, Plan};

/// The bridge between the clusters.
const MESH: &str = "mesh";
/// The name of the uplink inside a node or store.
const UPLINK: &str = "eth0";

/// The namespaces of nodes and stores, joined.
#[derive(Debug)]
pub struct Network {
    name: String,
    underlay: Namespace,
}

impl Network {
    /// Makes the bridge, and every node's and store's namespace with its link and addresses.
    ///
    /// # Errors
    ///
    /// When the kernel refuses; what was made is in the ledger.
    pub fn create(plan: &Plan, ledger: &mut Ledger) -> Result<Self> {
        let underlay = namespace(ledger, &plan.underlay)?;
        in_namespace(&underlay, |netlink| bridge(netlink, MESH))?;
        let network = Self { name: plan.underlay.clone(), underlay };
        for cluster in &plan.clusters {
            let own = bridge_of(cluster);
            in_namespace(&network.underlay, |netlink| {
                bridge(netlink, &own)?;
                let end = |name| PeerSpec { name, ..PeerSpec::default() };
                netlink.create_veth(&VethSpec { host: end(&cluster.mesh_out), peer: end(&cluster.mesh_in) })?;
                for (port, bridge) in [(&cluster.mesh_out, own.as_str()), (&cluster.mesh_in, MESH)] {
                    let (index, bridge) = (netlink.link(port)?.index, netlink.link(bridge)?.index);
                    netlink.set_master(index, bridge)?;
                    netlink.set_up(index)?;
                }
                Ok(())
            })?;
            network.join(ledger, &own, &cluster.store_netns, &cluster.store_port(), &[cluster.store_ip.into()])?;
            for node in &cluster.nodes {
                network.add_node(ledger, cluster, node)?;
            }
        }
        Ok(network)
    }

    /// The network of a run that is there already.
    ///
    /// # Errors
    ///
    /// When its namespace is gone.
    pub fn attach(plan: &Plan) -> Result<Self> {
        let underlay = Namespace::open(&plan.underlay).context("enter the underlay")?;
        Ok(Self { name: plan.underlay.clone(), underlay })
    }

    /// Silently drops whatever a port would send; `false` ends that.
    ///
    /// # Errors
    ///
    /// When there is no such port, or it is as wanted already.
    pub fn set_blackhole(&self, port: &str, silent: bool) -> Result<()> {
        silence(&self.name, port, silent)
    }

    /// The same for what a store sends.
    ///
    /// # Errors
    ///
    /// When it is as wanted already.
    pub fn set_store_blackhole(&self, cluster: &ClusterPlan, silent: bool) -> Result<()> {
        silence(&cluster.store_netns, UPLINK, silent)
    }

    /// How many packets a silent store has dropped; `None` when it is not silent.
    ///
    /// # Errors
    ///
    /// When its namespace is gone.
    pub fn store_dropped(&self, cluster: &ClusterPlan) -> Result<Option<u64>> {
        dropped(&cluster.store_netns, UPLINK)
    }

    /// How many packets a silent port has dropped; `None` when it is not silent.
    ///
    /// # Errors
    ///
    /// When there is no such port.
    pub fn dropped(&self, port: &str) -> Result<Option<u64>> {
        dropped(&self.name, port)
    }

    /// Drops what a node sends with another source than its own addresses or those of `load_balancers`, as the networks of clouds do.
    ///
    /// # Errors
    ///
    /// When `nft` is missing or refuses.
    pub fn check_sources(&self, node: &NodePlan, load_balancers: &[&str]) -> Result<()> {
        let NodePlan { uplink, ipv4, ipv6, .. } = node;
        let (more6, more4): (Vec<&str>, Vec<&str>) = load_balancers.iter().partition(|range| range.contains(':'));
        let (more4, more6) = (more4.join(", "), more6.join(", "));
        let table = format!(
            "table netdev {uplink} {{
                chain sources {{
                    type filter hook ingress device {uplink} priority 0
                    ip saddr != {{ {ipv4}, {more4} }} counter drop
                    ip6 saddr != {{ {ipv6}, fe80::/10, ::, {more6} }} counter drop
                }}
            }}"
        );
        crate::process::run(&self.name, &["nft", &table]).map(drop)
    }

    /// Cuts or heals a link, by the name of its port on the bridge.
    ///
    /// # Errors
    ///
    /// When there is no such port.
    pub fn set_port(&self, port: &str, up: bool) -> Result<()> {
        in_namespace(&self.underlay, |netlink| {
            let index = netlink.link(port)?.index;
            if up { netlink.set_up(index) } else { netlink.set_down(index) }
        })
    }

    /// Makes the namespace of a cluster's store that the plan does not have, at the bridge between the clusters.
    ///
    /// # Errors
    ///
    /// When the kernel refuses.
    pub fn add_store(&self, ledger: &mut Ledger, cluster: &ClusterPlan) -> Result<()> {
        self.join(ledger, MESH, &cluster.store_netns, &cluster.store_port(), &[cluster.store_ip.into()])
    }

    /// Makes a node's namespace with its link and addresses.
    pub(crate) fn add_node(&self, ledger: &mut Ledger, cluster: &ClusterPlan, node: &NodePlan) -> Result<()> {
        self.join(ledger, &bridge_of(cluster), &node.netns, &node.uplink, &[node.ipv4.into(), node.ipv6.into()])
    }

    fn join(&self, ledger: &mut Ledger, bridge: &str, netns: &str, port: &str, ips: &[IpAddr]) -> Result<()> {
        let inside = namespace(ledger, netns)?;
        in_namespace(&self.underlay, |netlink| {
            let host = PeerSpec { name: port, ..PeerSpec::default() };
            let peer = PeerSpec { name: UPLINK, namespace: Some(&inside), ..PeerSpec::default() };
            netlink.create_veth(&VethSpec { host, peer })?;
            let (index, bridge) = (netlink.link(port)?.index, netlink.link(bridge)?.index);
            netlink.set_master(index, bridge)?;
            netlink.set_up(index)
        })
        .with_context(|| format!("join {netns} to the underlay"))?;
        in_namespace(&inside, |netlink| {
            let link = netlink.link(UPLINK)?.index;
            netlink.set_up(link)?;
            for ip in ips {
                let bits = if ip.is_ipv4() { 24 } else { 64 };
                netlink.ensure_address(link, IpNet::new_assert(*ip, bits))?;
            }
            Ok(())
        })
        .with_context(|| format!("set up {UPLINK} of {netns}"))
    }
}

fn bridge_of(cluster: &ClusterPlan) -> String {
    format!("br{}", cluster.id)
}

fn silence(netns: &str, device: &str, silent: bool) -> Result<()> {
    in_namespace(&Namespace::open(netns)?, |netlink| {
        let index = netlink.link(device)?.index;
        if silent { netlink.add_blackhole(index) } else { netlink.delete_blackhole(index) }
    })
    .with_context(|| format!("{} {device} of {netns}", if silent { "silence" } else { "heal" }))
}

fn dropped(netns: &str, device: &str) -> Result<Option<u64>> {
    in_namespace(&Namespace::open(netns)?, |netlink| {
        let index = netlink.link(device)?.index;
        Ok(netlink.blackhole_drops(index)?.map(u64::from))
    })
}

fn bridge(netlink: &mut Netlink, name: &str) -> netlink::Result<()> {
    netlink.create_bridge(name)?;
    let index = netlink.link(name)?.index;
    netlink.set_up(index)
}

/// Makes a namespace with its loopback up.
///
/// # Errors
///
/// When the kernel refuses.
pub fn namespace(ledger: &mut Ledger, name: &str) -> Result<Namespace> {
    ledger.namespace(name)?;
    let made = Namespace::create(name).with_context(|| format!("make namespace {name}"))?;
    in_namespace(&made, |netlink| {
        allow_ipv6()?;
        let lo = netlink.link("lo")?.index;
        netlink.set_up(lo)
    })?;
    Ok(made)
}

/// A host without IPv6 may hand that on to new namespaces (`net.core.devconf_inherit_init_net`); the mesh needs both
/// families, and no packet of it leaves the machine. "all" sets the default for new links too.
fn allow_ipv6() -> netlink::Result<()> {
    netlink::write_sysctl("net/ipv6/conf/all/disable_ipv6", "0")
}

pub(crate) fn in_namespace<T: Send>(
    namespace: &Namespace,
    work: impl FnOnce(&mut Netlink) -> netlink::Result<T> + Send,
) -> Result<T> {
    Ok(namespace.enter(|| work(&mut Netlink::open()?))??)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a host that had switched IPv6 off for every namespace, the demo ended with "Permission denied" for an address.
    #[test]
    fn a_mesh_has_ipv6_where_the_host_has_none() {
        if !nix::unistd::geteuid().is_root() || std::env::var("CAUSEWAY_TEST_QUICK").is_ok_and(|value| value == "1") {
            println!("SKIP ipv6 of a namespace: it needs root");
            return;
        }
        // A namespace without a name: it goes with its thread.
        std::thread::spawn(|| {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            netlink::write_sysctl("net/ipv6/conf/all/disable_ipv6", "1").unwrap();
            allow_ipv6().unwrap();
            let mut netlink = Netlink::open().unwrap();
            let end = |name| PeerSpec { name, ..PeerSpec::default() };
            netlink.create_veth(&VethSpec { host: end("a"), peer: end("b") }).unwrap();
            let link = netlink.link("a").unwrap().index;
            netlink.ensure_address(link, "fd00::1/64".parse().unwrap()).unwrap();
        })
        .join()
        .unwrap();
    }
}

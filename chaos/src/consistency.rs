//! Checks that every node's eBPF maps hold exactly what follows from a fresh list of the stores.
//!
//! It shares no code with the product: etcdctl reads the stores, the pinned maps are read raw, and what belongs into them is
//! worked out here once more, from Cilium's formats.

pub(crate) mod kernel;
mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use testbed::NodePlan;
use testbed::demo::{Demo, dump};

use self::kernel::Entry;
use self::stores::StoreState;

/// The security identities of nodes.
const HOST: u32 = 1;
const REMOTE_NODE: u32 = 6;
const HEALTH: u32 = 4;

/// Compares every node; what was compared.
///
/// # Errors
///
/// The first differences of the first node that differs.
pub(crate) fn check(demo: &Demo) -> Result<String> {
    let mut listed = BTreeMap::new();
    for (cluster, store) in &demo.mesh.stores {
        listed.insert(cluster.clone(), stores::list(store).with_context(|| format!("list the store of {cluster}"))?);
    }
    let (mut entries, mut services) = (0, 0);
    for cluster in &demo.mesh.plan.clusters {
        // A cluster sees itself, and those that it is connected with.
        let connected = |name: &String| *name == cluster.name || cluster.mesh.join(name).exists();
        let seen: BTreeMap<&String, &StoreState> = listed.iter().filter(|(name, _)| connected(name)).collect();
        for node in &cluster.nodes {
            entries += addresses(&seen, node)?;
            services += backends(demo, &seen, &cluster.name, node)?;
        }
    }
    Ok(format!("{entries} ipcache rows and {services} services of {} nodes", demo.mesh.agents.len()))
}

/// Every key that somebody needs, with its cluster in front.
///
/// # Errors
///
/// When a store does not answer.
pub(crate) fn keys(demo: &Demo) -> Result<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    for (cluster, store) in &demo.mesh.stores {
        let text = store.etcdctl(&["get", "--prefix", "--keys-only", "cilium/"])?;
        let listed = stores::list(store).with_context(|| format!("list the store of {cluster}"))?;
        // Locks come and go, and so do numbers that no address has, and their users.
        let needed = |key: &&str| match key.strip_prefix("cilium/state/identities/v1/") {
            Some(identity) => listed.is_used(identity),
            // The heartbeat is put each minute.
            None => !["", "cilium/.heartbeat"].contains(key) && !key.starts_with("cilium/.initlock/"),
        };
        let names = text.lines().filter(needed);
        keys.extend(names.map(|key| format!("{cluster} {key}")));
    }
    Ok(keys)
}

fn addresses(seen: &BTreeMap<&String, &StoreState>, node: &NodePlan) -> Result<usize> {
    let own: BTreeSet<IpAddr> = [node.ipv4.into(), node.ipv6.into()].into();
    let mut wanted: BTreeMap<IpAddr, Entry> = BTreeMap::new();
    for ip in seen.values().flat_map(|listed| &listed.ips) {
        wanted.insert(ip.ip, (ip.identity, ip.host.filter(|host| !own.contains(host))));
    }
    for other in seen.values().flat_map(|listed| &listed.nodes) {
        for ip in &other.ips {
            let identity = if other.name == node.name { HOST } else { REMOTE_NODE };
            wanted.insert(*ip, (identity, None));
        }
        // Behind the tunnel of its node, as pods are.
        let host = other.ips.iter().find(|ip| ip.is_ipv4()).copied().filter(|_| other.name != node.name);
        wanted.extend(other.health.iter().map(|ip| (*ip, (HEALTH, host))));
    }
    let mut found = kernel::ipcache(&node.bpf_root)?;
    // How a node's own addresses are reached is routing's business; who they are is ours.
    for (ip, entry) in &mut found {
        if wanted.get(ip).is_some_and(|(identity, _)| [HOST, REMOTE_NODE].contains(identity)) {
            entry.1 = None;
        }
    }
    let missing: Vec<_> = wanted.iter().filter(|(ip, entry)| found.get(ip) != Some(entry)).take(4).collect();
    // No store knows every address that the node itself has.
    let stray = found.iter().filter(|(ip, (identity, _))| !wanted.contains_key(ip) && *identity != HOST);
    let stray: Vec<_> = stray.take(4).collect();
    let seen: Vec<_> = missing.iter().map(|(ip, _)| found.get(ip)).collect();
    ensure!(missing.is_empty(), "ipcache of {}: the stores say {missing:?}, the map says {seen:?}", node.name);
    ensure!(stray.is_empty(), "ipcache of {}: the stores do not have {stray:?}", node.name);
    Ok(found.len())
}

fn backends(demo: &Demo, seen: &BTreeMap<&String, &StoreState>, cluster: &str, node: &NodePlan) -> Result<usize> {
    let rows = dump::rows(&demo.mesh, node, "lb")?;
    let own = seen.iter().find(|(name, _)| **name == cluster).context("a cluster sees itself")?.1;
    let mut count = 0;
    for (_, namespace, name, frontends) in demo.mesh.services.iter().filter(|(of, ..)| of == cluster) {
        let object = demo.mesh.manifests(cluster)?.read_service(namespace, name)?;
        let app = object["spec"]["selector"]["app"].as_str().context("a service selects by app")?;
        let mut wanted = own.addresses_of(namespace, app);
        if object["metadata"]["annotations"]["service.cilium.io/global"] == "true" {
            let remote = seen.iter().filter(|(name, _)| **name != cluster);
            wanted.extend(remote.flat_map(|(_, listed)| listed.backends(namespace, name)));
        }
        for frontend in frontends {
            let address: IpAddr = frontend.parse().context("a frontend is an address")?;
            let wanted: BTreeSet<_> = wanted.iter().filter(|ip| ip.is_ipv4() == address.is_ipv4()).copied().collect();
            let lines: Vec<_> = rows.iter().filter(|row| starts_with(row, address)).collect();
            ensure!(!lines.is_empty(), "services of {}: {namespace}/{name} ({frontend}) is not in the map", node.name);
            for line in lines {
                let behind = line.split_once(" -> ").map(|(_, backends)| backends).unwrap_or_default();
                let found: BTreeSet<IpAddr> = behind.split(' ').filter_map(ip_of).collect();
                ensure!(found == wanted, "services of {}: {line}, the stores say {wanted:?}", node.name);
                count += 1;
            }
        }
    }
    Ok(count)
}

fn starts_with(row: &str, frontend: IpAddr) -> bool {
    row.split(' ').next().and_then(ip_of) == Some(frontend)
}

/// The address in `1.2.3.4:80/TCP` or `[fd00::1]:80/TCP`.
fn ip_of(text: &str) -> Option<IpAddr> {
    let text = text.split('/').next()?;
    text.parse::<std::net::SocketAddr>().ok().map(|address| address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_found_in_a_service_row() {
        assert_eq!(ip_of("10.0.0.1:80/TCP"), Some("10.0.0.1".parse().unwrap()));
        assert_eq!(ip_of("[fd00::1]:80/UDP"), Some("fd00::1".parse().unwrap()));
        assert_eq!(ip_of("none"), None);
    }
}

//! Collects what is compared before two clusters meet. Hosts and Kubernetes have the same options and the same agents.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use api::{ClusterMesh, Node};
use clustermesh::Own;
use model::{ClusterId, ClusterIdLayout, Prefix};
use peering::Facts;

/// The cluster that the options of its operator describe, without its nodes.
pub(super) fn of_options(options: &BTreeMap<String, String>) -> Result<Facts> {
    let option = |name: &str| options.get(name).map(String::as_str);
    let own = Own {
        name: option("cluster-name").unwrap_or("default").parse().context("cluster-name")?,
        id: option("cluster-id").unwrap_or("0").parse().context("cluster-id")?,
        layout: option("max-connected-clusters").map_or(Ok(ClusterIdLayout::default()), str::parse)?,
    };
    let mut facts = Facts::of(own);
    if !matches!(option("ipam"), Some("static" | "kubernetes")) {
        for name in ["cluster-pool-ipv4-cidr", "cluster-pool-ipv6-cidr"] {
            for range in option(name).unwrap_or_default().split([',', ' ']).filter(|range| !range.is_empty()) {
                facts.pods.push(range.parse().context(name)?);
            }
        }
    }
    if option("ipam").is_none() && facts.pods.is_empty() {
        facts.pods.extend(operator::default_pool(facts.own.id));
    }
    Ok(facts)
}

/// Adds an address or a pod range of a node. A range that a known one covers is left out.
pub(super) fn add(facts: &mut Facts, address: Option<&str>, range: Option<&str>) {
    facts.nodes.extend(address.and_then(|address| address.parse::<std::net::IpAddr>().ok()));
    let range = range.and_then(|range| range.parse::<Prefix>().ok());
    facts.pods.extend(range.filter(|range| !facts.pods.iter().any(|known| known.covers(*range))));
}

/// Adds the nodes that an agent knows of this cluster.
pub(super) fn add_nodes(facts: &mut Facts, nodes: &[Node]) {
    let prefix = format!("{}/", facts.own.name);
    for node in nodes.iter().filter(|node| node.name.starts_with(&prefix)) {
        for family in [&node.primary_address.ipv4, &node.primary_address.ipv6].into_iter().flatten() {
            add(facts, Some(&family.ip), Some(&family.alloc_range));
        }
    }
}

/// The clusters that an agent reads.
pub(super) fn connected(own: &Own, mesh: &ClusterMesh, nodes: &[Node]) -> Vec<Facts> {
    let remote = |cluster: &api::RemoteCluster| {
        let id = ClusterId::try_new(cluster.config.cluster_id).unwrap_or(ClusterId::NONE);
        let mut facts = Facts::of(Own { name: cluster.name.parse().ok()?, id, layout: own.layout });
        add_nodes(&mut facts, nodes);
        Some(facts)
    };
    mesh.clusters.iter().filter_map(remote).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_ranges_are_those_that_the_operator_hands_out() {
        let pods = |options: &[(&str, &str)]| {
            let options =
                options.iter().chain(&[("cluster-id", "7")]).map(|(key, value)| ((*key).into(), (*value).into()));
            let mut facts = of_options(&options.collect()).unwrap();
            add(&mut facts, None, Some("10.7.1.0/24"));
            facts.pods.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(pods(&[]), "10.7.0.0/16");
        assert_eq!(
            pods(&[("cluster-pool-ipv4-cidr", "10.8.0.0/16,10.9.0.0/16")]),
            "10.8.0.0/16 10.9.0.0/16 10.7.1.0/24"
        );
        assert_eq!(pods(&[("ipam", "kubernetes"), ("cluster-pool-ipv4-cidr", "10.0.0.0/8")]), "10.7.1.0/24");
    }
}

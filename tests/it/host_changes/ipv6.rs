//! A running cluster gets an IPv6 pool, as `docs/ipam.md` says.

use anyhow::{Context, Result, ensure};

use super::{JOIN, add_pod, is_seen_as, pods_talk, says};
use crate::hosts::Hosts;

const ADD: &str = "echo 'cluster-pool-ipv6-cidr: fd00:3::/104' >> /etc/causeway/operator.yaml
systemctl restart causeway-operator";

/// Nodes never got a second family, and new ones got no IPv4 range.
pub(super) fn a_pool_is_added(hosts: &Hosts) -> Result<()> {
    ensure!(include_str!("../../../docs/ipam.md").contains(ADD), "the page has other steps");
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run(ADD)?;
    let mut pods = Vec::new();
    for host in [a1, a2] {
        says(host, "causeway status --brief; causeway node list", |nodes| nodes.matches("/112").count() == 2)?;
        pods.push(add_pod(host, "both")?);
    }
    let (from, to) = pods[0].split_once(", ").zip(pods[1].split_once(", ")).context("pods have one family")?;
    is_seen_as(a1, "both", to.0, from.0)?;
    is_seen_as(a1, "both", to.1, from.1)?;
    pods_talk(hosts)
}

/// Its `cluster.yaml` names neither the pool nor masquerading. `a2` has IPv6 turned off at first.
pub(super) fn a_cluster_of_an_earlier_release_keeps_its_default_pool(hosts: &Hosts) -> Result<()> {
    let (a1, a2, a3) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("a3")?);
    a2.run("sysctl -w net.ipv6.conf.all.disable_ipv6=1")?;
    a1.run(&format!(
        "sed -i -e /cluster-pool/d -e /masquerade/d /etc/causeway/cluster.yaml; systemctl restart causeway-join\n{ADD}"
    ))?;
    says(a2, "causeway status || true", |status| status.contains("IPv6 is disabled"))?;
    pods_talk(hosts)?;
    a2.run("sysctl -w net.ipv6.conf.all.disable_ipv6=0")?;
    says(a3, JOIN, |_| true)?;
    says(a1, "causeway node list", |nodes| nodes.matches("/112").count() == 3 && nodes.matches("/24").count() == 3)?;
    let options = a3.run("cat /etc/causeway/cluster.yaml; causeway leave")?;
    ensure!(!options.contains("masquerade"), "a new host masquerades, and the others do not:\n{options}");
    Ok(())
}

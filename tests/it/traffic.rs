//! Tests Services of every kind and the ways out of a cluster, with real sockets and in both families.

mod cgroup;
mod cluster;
mod fragments;
mod node;
mod outside;
mod peer;
mod pods;

use anyhow::{Context, Result};

use self::cluster::Cluster;

/// The second argument says whether to use IPv6.
type Check = (&'static str, fn(&Cluster, bool) -> Result<()>);

#[test]
fn beside_kube_proxy_pods_get_what_services_promise() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cluster = Cluster::start(&[]).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("large datagrams", fragments::large_datagrams),
            ("fragments in any order", fragments::in_any_order),
            ("refusals", pods::refusals),
            ("affinity and internal traffic policy", pods::selection),
            ("one port for two services", pods::one_port_for_two_services),
            ("node ports of kube-proxy", outside::through_netfilter),
        ],
    );
}

#[test]
fn a_node_needs_neither_kube_proxy_nor_iptables() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cgroup = cgroup::Cgroup::enter().expect("a cgroup for this test");
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let flags = ["--kube-proxy-replacement", "--enable-ipv4-masquerade", "--enable-ipv6-masquerade", &root];
    let mut cluster = Cluster::start(&flags).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("node ports", outside::node_ports),
            ("backends on the host's network", outside::host_backends),
            ("load balancers", outside::load_balancers),
            ("masquerading", outside::masquerading),
            ("the node's own processes", node::sockets),
        ],
    );
    node::new_device(&cluster).unwrap_or_else(|error| panic!("a new device: {error:#}"));
    node::restarts(&mut cluster).unwrap_or_else(|error| panic!("restarts: {error:#}"));
}

fn check(cluster: &Cluster, checks: &[Check]) {
    let run = |(name, check): &Check| {
        [4, 6].map(|family| check(cluster, family == 6).with_context(|| format!("{name}, IPv{family}")))
    };
    let failures: Vec<String> =
        checks.iter().flat_map(run).filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

//! Hosts come, go and change: clones, a host that moves to another cluster, IPv6 for a running cluster, and a first host
//! that gets another address or dies.

mod clones;
mod first_host;
mod ipv6;
mod leaving;

use anyhow::{Context, Result};

use crate::hosts::steps::{on_hosts, refuses, says};
use crate::hosts::{Host, Hosts};

/// The command by which a host joins `alpha`.
const JOIN: &str = "$(cat /mnt/join-alpha)";

/// Answers each connection with the client's address.
const ECHO: &str = "python3 -c '
import socket
server = socket.create_server((\"\", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    client, peer = server.accept()
    client.sendall(peer[0].removeprefix(\"::ffff:\").encode())
    client.close()' >/dev/null 2>&1 &";

#[test]
fn hosts_come_go_and_change() {
    on_hosts(with_package)
        .stage("a cluster", begin)
        .step("a way out", pods_reach_the_outside)
        .step("endpoints by name", commands_take_an_endpoint_as_add_prints_it)
        .stage("a name in use", clones::join_refuses_a_name_in_use)
        .stage("a cloned disk", clones::a_cloned_disk_gets_neither_name_nor_range)
        .stage("leave", leaving::a_host_leaves_at_once_and_without_an_alarm)
        .stage("IPv6", ipv6::a_pool_is_added)
        .stage("another address", first_host::it_gets_another_address)
        .run();
}

#[test]
#[ignore = "needs --long: it waits for agents that do not answer, and sets up a cluster three times"]
fn hosts_are_lost_and_replaced() {
    on_hosts(with_package)
        .stage("a cluster", begin)
        .stage("a clone of an earlier release", clones::ranges_without_a_name_go_back_to_their_node)
        .stage("node remove", leaving::a_purged_host_is_removed_and_its_name_is_free)
        .stage("another cluster", leaving::a_host_moves_to_another_cluster)
        .stage("IPv6 without an IPv4 pool", ipv6::a_cluster_of_an_earlier_release_keeps_its_default_pool)
        .stage("a dead first host", first_host::it_is_replaced_from_a_backup)
        .run();
}

fn with_package() -> Result<Hosts> {
    Hosts::with_package(&[("a1", 31), ("a2", 32), ("a3", 33)])
}

/// Leaves the pod `client` on `a1`, and `web` at 10.3.1.2 on `a2`.
fn begin(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("causeway up --cluster-name alpha >/mnt/join-alpha")?;
    a2.run(JOIN)?;
    add_pod(a1, "client")?;
    add_pod(a2, "web")?;
    pods_talk(hosts)
}

/// Adds a pod that runs [`ECHO`]; returns its addresses.
fn add_pod(host: &Host, name: &str) -> Result<String> {
    let printed = host.run(&format!(
        "causeway endpoint add {name} --netns {name} --create --label app={name}\nip netns exec {name} {ECHO}"
    ))?;
    let addresses = printed.lines().find_map(|line| line.strip_prefix("address"));
    Ok(addresses.with_context(|| format!("no address in {printed}"))?.trim().to_owned())
}

/// Waits until a server of [`ECHO`] sees a pod with this source address.
fn is_seen_as(host: &Host, pod: &str, server: &str, source: &str) -> Result<()> {
    let ask = format!("ip netns exec {pod} timeout 3 bash -c 'cat </dev/tcp/{server}/8080'");
    says(host, &ask, |seen| seen == source)
}

fn pods_talk(hosts: &Hosts) -> Result<()> {
    is_seen_as(hosts.host("a1")?, "client", "10.3.1.2", "10.3.0.2")
}

/// A pod's packets left with its own address, to which nobody outside has a route.
fn pods_reach_the_outside(hosts: &Hosts) -> Result<()> {
    hosts.host("a3")?.run(ECHO)?;
    is_seen_as(hosts.host("a1")?, "client", "192.168.50.33", "192.168.50.31")?;
    is_seen_as(hosts.host("a2")?, "web", "192.168.50.33", "192.168.50.32")
}

fn commands_take_an_endpoint_as_add_prints_it(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run("causeway endpoint add shop/till --netns till --create --label app=till")?;
    for command in
        ["endpoint get", "endpoint log", "endpoint health", "bpf policy get", "bpf ct list", "fqdn cache list -e"]
    {
        a1.run(&format!("causeway {command} shop/till"))?;
    }
    refuses(a1, "causeway monitor --from shop/none", "there is no endpoint")?;
    refuses(a1, "causeway endpoint delete shop/till --namespace other", "is not in --namespace other")?;
    a1.run("causeway endpoint get client; causeway endpoint delete shop/till")?;
    refuses(a1, "causeway endpoint get shop/till", "there is no endpoint")
}

//! Connects two clusters on plain hosts to a mesh, with the commands that users type.

mod hubble;
mod invitation;
mod options;
mod private_namespace;

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use crate::hosts::steps::{on_hosts, says};
use crate::hosts::{Host, Hosts, WITHIN};

#[test]
fn two_clusters_are_joined_without_a_certificate_made_by_hand() {
    on_hosts(|| Hosts::with_package(&[("a1", 31), ("a2", 32), ("b1", 33)]))
        .stage("up", begin_both_clusters)
        .stage("access and connect", each_direction_by_itself)
        .stage("a second host", add_a_host)
        .stage("docs/clustermesh.md", invitation::the_page_holds)
        .step("Hubble", hubble::a_relay_reads_its_cluster_and_those_that_allow_it)
        .step("a private namespace", private_namespace::its_pods_are_not_exported)
        .step("refusals", invitation::what_does_not_fit_changes_nothing)
        .step("unlike options", options::what_nodes_must_share_is_passed_on_and_compared)
        .stage("renewal", invitation::certificates_are_renewed_and_rotated)
        .stage("an empty store", a_host_that_joins_after_a_wipe_is_in_the_mesh)
        .stage("disconnect", invitation::any_host_ends_the_mesh)
        .run();
}

fn begin_both_clusters(hosts: &Hosts) -> Result<()> {
    hosts.host("a1")?.run("causeway up --cluster-name alpha")?;
    hosts.host("b1")?.run("causeway up --cluster-name beta").map(drop)
}

fn add_a_host(hosts: &Hosts) -> Result<()> {
    let printed = hosts.host("a1")?.run("causeway token")?;
    let token = printed.split_whitespace().find(|word| word.len() > 64).context("it prints a token")?;
    hosts.host("a2")?.run(&format!("causeway join 192.168.50.31 {token}")).map(drop)
}

fn a_host_that_joins_after_a_wipe_is_in_the_mesh(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a2.run("causeway leave --force; test ! -e /etc/causeway/mesh/beta")?;
    a1.run("systemctl stop causeway-store; rm -r /var/lib/causeway-store/*; systemctl start causeway-store")?;
    says(a1, "causeway kvstore get causeway/v1/alpha/mesh/beta", |value| value.contains("endpoints"))?;
    add_a_host(hosts)?;
    says(a2, "causeway clustermesh status", |status| status.contains("beta: ready"))
}

fn each_direction_by_itself(hosts: &Hosts) -> Result<()> {
    let (alpha, beta) = (hosts.host("a1")?, hosts.host("b1")?);
    let name = |host: &Host| if host.name == "a1" { "alpha" } else { "beta" };
    for (host, other) in [(alpha, beta), (beta, alpha)] {
        let access = format!("causeway clustermesh access {}", name(other));
        let refused = host.fails(&access)?;
        ensure!(refused.contains("run `causeway clustermesh enable`"), "{refused}");
        host.run("causeway clustermesh enable")?;
        let again = host.run("causeway clustermesh enable")?;
        ensure!(again.contains("Nothing was changed") && again.contains("Ready:      yes"), "{again}");
        let file = format!("/mnt/{}-for-{}.yaml", name(host), name(other));
        let refused = host.fails(&format!("{access} >{file}; causeway clustermesh connect {file}"))?;
        ensure!(refused.contains("a cluster does not read itself"), "{refused}");
        other.run(&format!("causeway clustermesh connect - <{file}"))?;
    }
    for (host, other) in [(alpha, beta), (beta, alpha)] {
        let status = host.run("causeway clustermesh status --wait --timeout=30s")?;
        ensure!(status.contains(&format!("{}: ready, 1 nodes", name(other))), "{status}");
        let healthy = host.run("causeway troubleshoot clustermesh")?;
        ensure!(healthy.contains(&format!("cilium/cluster-config/{}: ", name(other))), "{healthy}");
    }
    what_was_handed_over_opens_the_api_server_alone(beta)?;

    alpha.run("causeway clustermesh access --revoke beta")?;
    wait_until("beta is told that it may no longer read alpha", WITHIN, || {
        let status = beta.fails("causeway clustermesh status")?;
        ensure!(status.to_lowercase().contains("permission denied"), "{status}");
        ensure!(status.contains("alpha: not-ready, 1 nodes"), "what beta knew of alpha is gone: {status}");
        Ok(())
    })?;
    alpha.run("causeway clustermesh status")?;

    beta.run("causeway clustermesh disconnect alpha --keep-access")?;
    alpha.run("causeway troubleshoot clustermesh")?;
    alpha.run("causeway clustermesh disconnect beta")?;
    let status = beta.run("causeway clustermesh status")?;
    ensure!(status.contains("0/0 remote clusters ready"), "{status}");
    Ok(())
}

/// The client certificate for beta must only be valid for alpha's API server. If alpha's own authority had signed it,
/// beta could write to alpha's own store.
fn what_was_handed_over_opens_the_api_server_alone(beta: &Host) -> Result<()> {
    let get =
        |client: &str| format!("causeway kvstore --kvstore-opt=etcd.config={client} get cilium/cluster-config/alpha");
    let control = beta.run(&get("/etc/causeway/mesh/alpha"))?;
    ensure!(control.contains("\"id\":"), "{control}");
    beta.run("sed s/:12479/:2379/ /etc/causeway/mesh/alpha >/run/store-of-alpha")?;
    let refused = beta.fails(&format!("timeout 20 {}", get("/run/store-of-alpha")))?;
    ensure!(!refused.contains("\"id\":"), "{refused}");
    Ok(())
}

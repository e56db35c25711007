//! Connects two clusters of one host each to a mesh, with the commands that users type.

use anyhow::{Result, ensure};
use testbed::wait_until;

use crate::hosts::{Host, Hosts, WITHIN};

#[test]
fn two_clusters_are_joined_without_a_certificate_made_by_hand() {
    let Some(_machine) = crate::lock_machine("joined") else { return };
    join().unwrap_or_else(|error| panic!("{error:#}"));
}

fn join() -> Result<()> {
    let hosts = Hosts::with_package(&[("alpha", 31), ("beta", 32)])?;
    let (alpha, beta) = (hosts.host("alpha")?, hosts.host("beta")?);
    for host in hosts.all() {
        host.run(&format!("causeway up --cluster-name {}", host.name))?;
    }

    for (host, other) in [(alpha, beta), (beta, alpha)] {
        let access = format!("causeway clustermesh access {}", other.name);
        let refused = host.fails(&access)?;
        ensure!(refused.contains("run `causeway clustermesh enable`"), "{refused}");
        host.run("causeway clustermesh enable")?;
        let again = host.run("causeway clustermesh enable")?;
        ensure!(again.contains("Nothing was changed") && again.contains("Ready:      yes"), "{again}");
        let file = format!("/mnt/{}-for-{}.yaml", host.name, other.name);
        let refused = host.fails(&format!("{access} >{file}; causeway clustermesh connect {file}"))?;
        ensure!(refused.contains("a cluster does not read itself"), "{refused}");
        other.run(&format!("causeway clustermesh connect - <{file}"))?;
    }
    for (host, other) in [(alpha, beta), (beta, alpha)] {
        let status = host.run("causeway clustermesh status --wait --timeout=30s")?;
        ensure!(status.contains(&format!("{}: ready, 1 nodes", other.name)), "{status}");
        let healthy = host.run("causeway troubleshoot clustermesh")?;
        ensure!(healthy.contains(&format!("cilium/cluster-config/{}: ", other.name)), "{healthy}");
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

    beta.run("causeway clustermesh disconnect alpha")?;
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

//! Tests `causeway up` on one host and `causeway join` on another one, as users type them.

mod permissions;

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use crate::hosts::{Host, Hosts, WITHIN};

const FIRST: &str = "192.168.50.31";

/// Lists every configuration file of a host with its hash.
const FILES: &str = "cd /etc/causeway && find . -type f | sort | xargs sha256sum";

#[test]
fn a_host_begins_a_cluster_and_another_joins_it() {
    let Some(_machine) = crate::lock_machine("bootstrap") else { return };
    scenario().unwrap_or_else(|error| panic!("{error:#}"));
}

fn scenario() -> Result<()> {
    let hosts = Hosts::with_package(&[("a1", 31), ("a2", 32)])?;
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    let untouched = a2.run(FILES)?;
    let refused = |token: &str, reason: &str| {
        let said = a2.fails(&format!("causeway join {FIRST} {token}"))?;
        ensure!(said.contains(reason), "it should say {reason:?}: {said}");
        ensure!(a2.run(FILES)? == untouched, "a refused host has files of the cluster");
        Ok(())
    };

    let (nobody, no_secret) = ("0".repeat(64), "0".repeat(32));
    refused(&format!("{nobody}.{no_secret}"), "cannot reach 192.168.50.31:2381")?;
    let line = a1.run("causeway up --cluster-name alpha 2>/dev/null")?;
    let old = line.strip_prefix("causeway join 192.168.50.31 ").context("it prints the command for other hosts")?;
    let before = a1.run(FILES)?;
    ensure!(a1.run("causeway up 2>/dev/null")? == line && a1.run(FILES)? == before, "a second run changes something");

    // Reject a wrong secret, the authority of another cluster, and a token that has been replaced.
    let (authority, secret) = old.trim().split_once('.').context("a token has two parts")?;
    refused(&format!("{authority}.{no_secret}"), "does not accept the token")?;
    refused(&format!("{nobody}.{secret}"), "does not belong to the cluster of the token")?;
    let renewed = a1.run("causeway token --renew")?;
    refused(old.trim(), "does not accept the token")?;

    // A host that could not use the store yet gets no certificate for it.
    a1.run("systemctl stop causeway-store")?;
    refused(renewed.trim(), "store unavailable")?;
    a1.run("systemctl start causeway-store")?;

    let join = format!("causeway join {FIRST} {}", renewed.trim());
    a2.run(&join)?;
    a2.run(&join).context("a second time")?;
    for (host, other) in [(a1, "alpha/a2"), (a2, "alpha/a1")] {
        wait_until(&format!("{} knows {other}", host.name), WITHIN, || {
            let nodes = host.run("causeway node list")?;
            ensure!(nodes.contains(other), "{nodes}");
            Ok(())
        })?;
        host.run("causeway status --brief")?;
    }

    // Commands find the store without options. Clients without a certificate are rejected.
    let nodes = a2.run("causeway kvstore get --recursive cilium/state/nodes/")?;
    ensure!(nodes.contains("/alpha/a1 ") && nodes.contains("/alpha/a2 "), "{nodes}");
    let ranges = a2.run("causeway kvstore get --recursive causeway/v1/alpha/ipam/nodes/")?;
    ensure!(ranges.lines().count() == 2, "each node has a range of its own: {ranges}");
    let stranger = format!("--kvstore-opt=etcd.address=https://{FIRST}:2379 --cacert /etc/causeway/pki/ca.crt");
    let said = a2.fails(&format!("causeway kvstore {stranger} get x"))?;
    ensure!(said.contains("ertificate"), "a client without a certificate: {said}");
    a_pod_writes_nothing(a1)?;
    for host in [a1, a2] {
        let keys = host.run("grep -rl 'PRIVATE KEY' /etc/causeway | xargs stat --format '%a %n'")?;
        ensure!(keys.lines().all(|key| key.starts_with("600 ")), "others can read keys:\n{keys}");
    }
    permissions::hold(&hosts)
}

/// A cluster created by an older version has no store users. Its hosts must have access both before and after users are
/// added.
#[test]
fn a_cluster_that_began_without_users_goes_on_and_can_get_them() {
    let Some(_machine) = crate::lock_machine("bootstrap") else { return };
    without_users().unwrap_or_else(|error| panic!("{error:#}"));
}

fn without_users() -> Result<()> {
    let hosts = Hosts::with_package(&[("a1", 31), ("a2", 32)])?;
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    let join = a1.run("causeway up --cluster-name alpha 2>/dev/null")?;
    a1.run(
        "systemctl stop causeway-join causeway-store
         cd /etc/causeway; rm -r /var/lib/causeway-store store-admin.yaml pki/root.crt pki/root.key pki/hosts
         systemctl start causeway-store causeway-join",
    )?;
    let before = a1.run(FILES)?;
    wait_until("a2 joins", WITHIN, || a2.run(&join))?;
    a1.run("causeway up")?;
    ensure!(a1.run(FILES)? == before, "a second run changes something");
    for host in [a1, a2] {
        host.run("causeway kvstore set --key elsewhere --value x; causeway kvstore snapshot save copy.db")?;
    }

    // The steps are those of docs/store.md.
    a1.run("echo a2 >/etc/causeway/pki/hosts; causeway up; systemctl restart causeway-join")?;
    wait_until("a2 is no more than a host", WITHIN, || {
        let said = a2.fails("causeway kvstore get elsewhere")?;
        ensure!(said.contains("permission denied"), "{said}");
        Ok(())
    })?;
    a1.run("causeway kvstore get elsewhere")?;
    for host in [a1, a2] {
        host.run("causeway endpoint add new --netns new --create --label app=new-$(hostname)")?;
        host.run("causeway status --brief")?;
    }
    Ok(())
}

/// A pod must not be able to write to the store, because identities are defined there. Pods can reach the host's
/// address and the store's port.
fn a_pod_writes_nothing(host: &Host) -> Result<()> {
    host.run("causeway endpoint add stranger --netns stranger --create --label app=stranger")?;
    let inside = "ip netns exec stranger";
    wait_until("control: the pod reaches the store's port", WITHIN, || {
        host.run(&format!("{inside} bash -c 'exec 3<>/dev/tcp/{FIRST}/2379'"))
    })?;
    for way in ["http", "https"] {
        let store = format!("--kvstore-opt=etcd.address={way}://{FIRST}:2379 --cacert /etc/causeway/pki/ca.crt");
        let said = host.fails(&format!("{inside} timeout 20 causeway kvstore {store} set --key planted --value x"))?;
        ensure!(said.starts_with("error: "), "{way}: {said}");
    }
    let said = host.fails("causeway kvstore get planted")?;
    ensure!(said.contains("there is no key planted"), "{said}");
    let status = host.run("causeway status")?;
    ensure!(!status.contains("kvstore/open"), "a store with certificates is no alarm: {status}");
    host.run("causeway endpoint delete stranger")?;
    Ok(())
}

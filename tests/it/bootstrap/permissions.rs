//! What a host's certificate permits in the cluster's store, and what is reserved for root or denied to strangers.

use anyhow::{Context, Result, ensure};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use testbed::wait_until;

use crate::hosts::{Host, Hosts, WITHIN};

/// Subcommands of `causeway kvstore` that only root may use, whatever the key.
const ROOTS: [&str; 13] = [
    "user list",
    "user add mallory --no-password",
    "user grant-role node:a2 root",
    "user delete root",
    "role add more",
    "role grant-permission host readwrite '' --prefix",
    "auth status",
    "auth disable",
    "snapshot save copy.db",
    "defrag",
    "compact 2",
    "set --key planted --value x",
    "get --recursive ''",
];

/// Checks all permissions in a cluster of two hosts. `a1` runs the store.
pub(super) fn hold(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a_host_uses_its_prefixes(a2)?;
    for command in ROOTS {
        let said = a2.fails(&format!("timeout 20 causeway kvstore {command}"))?;
        let advice = "run this as root on the cluster's first host, where `causeway up` ran";
        ensure!(said.contains("permission denied") && said.contains(advice), "{command}: {said}");
    }
    a2.run("! test -e copy.db")?;
    root_does_everything_on_the_first_host(a1)?;
    a_name_that_no_host_has_opens_nothing(hosts, a1)?;
    hosts_get_in_when_the_store_comes_back_empty(a1, a2).context("a store that comes back empty")?;
    a_host_is_shut_out(a1, a2)
}

fn a_host_uses_its_prefixes(host: &Host) -> Result<()> {
    for prefix in ["cilium", "causeway"] {
        let printed = host.run(&format!(
            "causeway kvstore set --key {prefix}/test --value x
             causeway kvstore get {prefix}/test
             causeway kvstore delete {prefix}/test"
        ))?;
        ensure!(printed.contains("1 keys deleted"), "{printed}");
    }
    for command in ["endpoint health", "status", "member list", "alarm list"] {
        host.run(&format!("causeway kvstore {command}"))?;
    }
    // Other commands that use the store must work with a host's permissions.
    host.run("causeway troubleshoot kvstore; causeway health status; causeway bugtool")?;
    let removed = host.run(
        "causeway kvstore set --key causeway/v1/alpha/nodes/gone --value '1f - 192.0.2.9'
         causeway node remove gone --force",
    )?;
    ensure!(removed.contains("alpha/gone is removed"), "{removed}");
    Ok(())
}

fn root_does_everything_on_the_first_host(host: &Host) -> Result<()> {
    let users = host.run("causeway kvstore user list")?;
    ensure!(users.lines().collect::<Vec<_>>() == ["node:a1", "node:a2", "root"], "{users}");
    let status = host.run("causeway kvstore auth status")?;
    ensure!(status.contains("Authentication Status: true"), "{status}");
    host.run(
        "causeway kvstore snapshot save copy.db
         causeway kvstore snapshot status copy.db
         causeway kvstore defrag
         causeway kvstore compact 2
         causeway kvstore get --recursive '' >all-keys
         causeway kvstore role get host",
    )?;
    // With its host certificate, even the first host has only a host's permissions.
    let as_host = "causeway kvstore --kvstore-opt=etcd.config=/etc/causeway/store-client.yaml";
    let said = host.fails(&format!("{as_host} user list"))?;
    ensure!(said.contains("leave out --kvstore-opt"), "{said}");
    let modes = host.run("stat --format '%a' /etc/causeway/store-admin.yaml /etc/causeway/pki/root.key")?;
    ensure!(modes == "600\n600\n", "others can read root's files: {modes}");
    Ok(())
}

/// Certificates that the cluster's own authority signed, but for names that no host has, permit nothing.
fn a_name_that_no_host_has_opens_nothing(hosts: &Hosts, a1: &Host) -> Result<()> {
    let read = |name: &str| std::fs::read_to_string(a1.path(&format!("/etc/causeway/pki/{name}")));
    let authority = Issuer::from_ca_cert_pem(&read("ca.crt")?, KeyPair::from_pem(&read("ca.key")?)?)?;
    let issue = |name: &str| -> Result<String> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &authority)?;
        std::fs::write(hosts.folder().join("stranger.crt"), certificate.pem())?;
        std::fs::write(hosts.folder().join("stranger.key"), key.serialize_pem())?;
        let files = "install -m 600 /mnt/stranger.key /run/stranger.key";
        Ok(format!("{files}; timeout 20 causeway kvstore --cert /mnt/stranger.crt --key /run/stranger.key"))
    };
    let control = a1.run(&format!("{} get cilium/.heartbeat", issue("node:a2")?))?;
    ensure!(!control.is_empty(), "a host's name opens nothing");
    for name in ["node:a9", "host", "a1", ""] {
        let client = issue(name)?;
        for command in [
            "get cilium/.heartbeat",
            "set --key cilium/planted --value x",
            "lease grant 60",
            "member list",
            "alarm list",
            "user list",
            "snapshot save stolen.db",
        ] {
            let said = a1.fails(&format!("{client} {command}"))?;
            let is_refused = ["permission denied", "user name is empty", "user name not found"];
            ensure!(is_refused.iter().any(|refusal| said.contains(refusal)), "{name:?}, {command}: {said}");
        }
    }
    Ok(())
}

/// When the store comes back empty, its users are gone, too. Agents write their data again, and none of them may be
/// locked out.
fn hosts_get_in_when_the_store_comes_back_empty(a1: &Host, a2: &Host) -> Result<()> {
    a1.run("systemctl stop causeway-store; rm -r /var/lib/causeway-store; systemctl start causeway-store")?;
    wait_until("the store asks everybody again", WITHIN, || {
        let users = a1.run("causeway kvstore user list")?;
        ensure!(users.contains("node:a1") && users.contains("node:a2"), "{users}");
        let status = a1.run("causeway kvstore auth status")?;
        ensure!(status.contains("Authentication Status: true"), "{status}");
        Ok(())
    })?;
    for host in [a1, a2] {
        wait_until(&format!("the agent of {} goes on", host.name), WITHIN, || {
            let own = host.run(&format!("causeway kvstore get cilium/state/nodes/v1/alpha/{}", host.name))?;
            ensure!(!own.is_empty(), "its node key is empty");
            host.run("causeway status --brief")
        })?;
        // New labels need a new identity, and thus leases, a transaction and a watch.
        let add = "causeway endpoint add new --netns new --create --label app=new-$(hostname)";
        wait_until("a new pod gets a network", WITHIN, || host.run(add))?;
        host.run("causeway endpoint delete new")?;
    }
    Ok(())
}

fn a_host_is_shut_out(a1: &Host, a2: &Host) -> Result<()> {
    let said = a1.fails("causeway token --revoke a1")?;
    ensure!(said.contains("a1 is this host"), "{said}");
    let said = a2.fails("causeway token --revoke a1")?;
    ensure!(said.contains("first host"), "{said}");
    a1.run("causeway token --revoke a2")?;
    let said = a2.fails("timeout 20 causeway kvstore get cilium/.heartbeat")?;
    ensure!(said.contains("permission denied"), "{said}");
    // Regression: until the join server had set the users up, an empty store served it.
    a1.run(
        "systemctl stop causeway-join causeway-store; rm -r /var/lib/causeway-store; systemctl start causeway-store",
    )?;
    ensure!(a1.run("causeway kvstore auth status")?.contains("Authentication Status: false"));
    let said = a2.fails("timeout 20 causeway kvstore set --key planted --value x")?;
    ensure!(said.contains("permission denied"), "{said}");
    a1.run("systemctl start causeway-join")?;
    let token = a1.run("causeway token")?;
    a2.run("systemctl stop causeway-agent; rm -r /etc/causeway/pki /etc/causeway/cluster.yaml")?;
    let said = a2.fails(&format!("causeway join {} {}", super::FIRST, token.trim()))?;
    ensure!(said.contains("host a2 was removed from the cluster"), "{said}");
    Ok(())
}

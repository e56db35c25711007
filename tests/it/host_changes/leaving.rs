//! `a3` goes, by `causeway leave` and by `causeway node remove`.

use anyhow::{Result, ensure};

use super::{JOIN, add_pod, is_seen_as, pods_talk, refuses, says};
use crate::hosts::{Host, Hosts};

/// The node stayed in every agent for 30 s, with the alarm `mass-delete`.
fn is_gone_without_an_alarm(host: &Host, node: &str) -> Result<()> {
    let printed = host.run("causeway node list; cat /var/log/causeway-*.log | grep mass-delete || true")?;
    ensure!(!printed.contains(node) && !printed.contains("mass-delete"), "on {}:\n{printed}", host.name);
    Ok(())
}

pub(super) fn a_host_leaves_at_once_and_without_an_alarm(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    refuses(a1, "causeway leave", "ends the cluster")?;
    refuses(a3, "causeway leave", "pods of this host would lose their network (1 in all)")?;
    says(a1, "causeway node list", |nodes| nodes.contains("alpha/a3"))?;
    a3.run("causeway leave --force; causeway leave")?;
    for name in ["a1", "a2"] {
        is_gone_without_an_alarm(hosts.host(name)?, "alpha/a3")?;
    }
    let left = a3.run(
        "ls -d /var/lib/causeway /run/causeway /sys/fs/bpf/causeway /etc/causeway/{pki,cluster.yaml,mesh/*} 2>/dev/null || true
         { ip -oneline link; ip route; pgrep --list-name causeway; } | grep -E 'causeway|lxc' || true",
    )? + &a1.run("causeway kvstore get --recursive causeway/ | grep -E '/a3 |10.3.2.0' || true")?;
    ensure!(left.is_empty(), "the host leaves behind:\n{left}");
    Ok(())
}

/// The command advised to stop the agent of a host that only answered ping.
pub(super) fn a_purged_host_is_removed_and_its_name_is_free(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    says(a1, "causeway status", |status| status.contains("3/3 reachable"))?;
    refuses(a1, "causeway node remove a3", "its agent runs")?;
    a3.run("dpkg --purge causeway")?;
    a1.run("causeway node remove a3")?;
    is_gone_without_an_alarm(a1, "alpha/a3")?;
    a3.run(&format!(
        "dpkg --install /mnt/causeway_*.deb
         ip address del 192.168.50.33/24 dev eth0; ip address add 192.168.50.34/24 dev eth0; ip route add default via 192.168.50.1
         {JOIN}"
    ))?;
    says(a1, "causeway node list", |nodes| nodes.contains("192.168.50.34"))
}

pub(super) fn a_host_moves_to_another_cluster(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    // What `join` used to advise leaves the agent's state, and `join` did not say why the agent failed.
    a3.run("systemctl stop causeway-agent; rm -r /etc/causeway/pki /etc/causeway/cluster.yaml")?;
    refuses(a3, "causeway up --cluster-name beta --wait 5s", "belongs to cluster alpha")?;
    a3.run("causeway leave --force; causeway up --cluster-name beta; causeway clustermesh enable")?;
    refuses(a3, JOIN, "`causeway leave` takes the host out")?;
    a1.run("causeway node remove a3 --force; causeway clustermesh invite --to beta >/mnt/invite")?;
    a3.run("causeway clustermesh join /mnt/invite >/mnt/reply")?;
    a1.run("causeway clustermesh accept /mnt/reply")?;
    let far = add_pod(a3, "far")?;
    is_seen_as(a1, "client", &far, "10.3.0.2")?;
    is_seen_as(a3, "far", "10.3.1.2", &far)?;

    // Other clusters see a removal at once, too.
    let a2 = hosts.host("a2")?;
    a2.run("systemctl stop causeway-agent")?;
    a1.run("causeway node remove a2 --force")?;
    says(a3, "causeway node list", |nodes| !nodes.contains("alpha/a2"))?;
    is_gone_without_an_alarm(a3, "alpha/a2")?;
    is_gone_without_an_alarm(a1, "alpha/a2")?;
    a2.run("systemctl start causeway-agent")?;
    pods_talk(hosts)?;

    a1.run("causeway clustermesh disconnect beta")?;
    a3.run(&format!("causeway leave --force; test ! -e /var/lib/causeway-store; {JOIN}"))?;
    let status = a3.run("ls /etc/causeway/mesh; causeway status")?;
    ensure!(!status.contains("beta"), "{status}");
    let back = add_pod(a3, "back")?;
    is_seen_as(a3, "back", "10.3.1.2", &back)?;
    a3.run("causeway leave --force").map(drop)
}

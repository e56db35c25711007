//! `a3` is a copy of `a2`.

use anyhow::{Result, ensure};

use super::{JOIN, add_pod, pods_talk, refuses, says};
use crate::hosts::Hosts;

const COPY: &str = "tar -C / -cf /mnt/a2.tar etc/causeway var/lib/causeway || test $? = 1";

pub(super) fn join_refuses_a_name_in_use(hosts: &Hosts) -> Result<()> {
    let a3 = hosts.host("a3")?;
    refuses(a3, &format!("hostname a2; {JOIN}"), "the name a2 is in use by the host at 192.168.50.32")?;
    a3.run("test -z \"$(ls /etc/causeway/pki)\"")?;
    hosts.host("a2")?.run(JOIN).map(drop)
}

/// The clone passed for `a2` at a new address. Under another name it kept `a2`'s range, and gave a pod the address of `web`.
pub(super) fn a_cloned_disk_gets_neither_name_nor_range(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    hosts.host("a2")?.run(COPY)?;
    // A loaded machine needs the longer time that another boot has for its answer.
    a3.run(
        "tar -C / -xf /mnt/a2.tar; echo other >/run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id",
    )?;
    let cause = "this machine is a copy of the one at 192.168.50.32";
    refuses(a3, JOIN, cause)?;
    refuses(a3, "causeway endpoint add db --netns db --create --label app=db", cause)?;

    a3.run("causeway leave")?;
    a1.run("causeway kvstore get causeway/v1/alpha/nodes/a2 | grep 192.168.50.32")?;

    a3.run(&format!("tar -C / -xf /mnt/a2.tar; hostname a3; {JOIN}"))?;
    let address = add_pod(a3, "db")?;
    ensure!(address == "10.3.2.2", "the clone's pod has {address}");
    pods_talk(hosts)
}

/// Releases up to 0.2.0 saved ranges without the node's name.
pub(super) fn ranges_without_a_name_go_back_to_their_node(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    hosts.host("a2")?.run(COPY)?;
    // Without an operator the clone has time to give a pod an address of `a2`.
    a1.run("systemctl stop causeway-operator")?;
    a3.run(&format!("tar -C / -xf /mnt/a2.tar; rm /var/lib/causeway/pod-ranges-node; {JOIN}"))?;
    ensure!(add_pod(a3, "twin")? == "10.3.1.2", "the test makes no conflict");
    a1.run("systemctl start causeway-operator")?;
    says(a3, "causeway status; causeway endpoint list", |it| it.contains("10.3.2.0/24") && !it.contains("10.3.1."))?;
    says(a3, "ip route; ip -4 address", |it| it.contains("10.3.2.1") && !it.contains("10.3.1.1"))?;
    says(a1, "causeway node list", |nodes| nodes.matches("10.3.1.0/24").count() == 1)?;
    pods_talk(hosts)
}

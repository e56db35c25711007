//! The first host gets another address, or dies.

use anyhow::{Result, ensure};

use super::{add_pod, is_seen_as, pods_talk, refuses, says};
use crate::hosts::Hosts;

const PAGE: &str = include_str!("../../../docs/troubleshooting.md");

const STOP: &str = "systemctl stop causeway-agent causeway-operator causeway-join causeway-apiserver causeway-store";

const BACKUPS: &str = "echo 'backup-dir: /var/backups/causeway' >> /etc/causeway/store.yaml";

/// The store advised a flag, and `up --address` to leave the address out.
pub(super) fn it_gets_another_address(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run(&format!(
        "{STOP}; {BACKUPS}; echo 'backup-interval: 1s' >> /etc/causeway/store.yaml
         ip address del 192.168.50.31/24 dev eth0; ip address add 192.168.50.41/24 dev eth0; ip route add default via 192.168.50.1"
    ))?;
    for command in ["causeway up", "causeway kvstore serve --config-file /etc/causeway/store.yaml"] {
        refuses(a1, command, "move the store with `causeway up --address NEW`")?;
    }
    a1.run("causeway up --address 192.168.50.41 >/mnt/join-alpha")?;
    a2.run(super::JOIN)?;
    let late = add_pod(a2, "late")?;
    is_seen_as(a1, "client", late.split(',').next().unwrap_or_default(), "10.3.0.2")?;
    says(a1, "ls /var/backups/causeway", |snapshots| !snapshots.is_empty())?;
    pods_talk(hosts)
}

/// `a3` takes the place of `a1`, with the commands of the page.
pub(super) fn it_is_replaced_from_a_backup(hosts: &Hosts) -> Result<()> {
    let (a1, a2, a3) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("a3")?);
    let block = |start: &str| {
        let found = PAGE.split("```").find(|block| block.trim_start().starts_with(start));
        found.map(str::to_owned).ok_or_else(|| anyhow::anyhow!("the page has no block {start:?}"))
    };
    ensure!(include_str!("../../../docs/store.md").contains(BACKUPS), "the page has other steps");
    a1.run(&(block("causeway kvstore snapshot save")? + "scp causeway-etc.tar a3:; scp causeway.snapshot a3:"))?;
    a1.run(&format!("{STOP}; ip link set eth0 down"))?;
    let printed = a3.run(&block("tar -C / -xf")?.replace("NEW", "192.168.50.34"))?;
    a2.run(printed.lines().find(|line| line.starts_with("causeway join ")).unwrap_or("false"))?;
    let new = add_pod(a3, "new")?;
    is_seen_as(a3, "new", "10.3.1.2", new.split(',').next().unwrap_or_default())?;
    says(a2, "causeway node list", |nodes| nodes.contains("alpha/a3") && !nodes.contains("alpha/a1"))
}

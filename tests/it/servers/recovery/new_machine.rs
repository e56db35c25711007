//! Steps in which a new machine takes the place of all servers.

use anyhow::Result;

use crate::hosts::Hosts;
use crate::hosts::steps::{refuses, says};
use crate::servers::has_voters;

/// Regression: it went on with the token from before the renewal, and handed out the keys of the authority for that.
pub(super) fn a_server_that_cannot_take_a_new_token_admits_nobody(hosts: &Hosts) -> Result<()> {
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    // A mount point cannot be replaced.
    let old = a1.run("causeway token --server; mount --bind /etc/causeway/pki/server-secret{,}")?;
    let new = a2.run("causeway token --server --renew")?;
    refuses(
        b1,
        &format!("causeway join --server 192.168.50.31 {old}"),
        "cannot tell whether the token has been renewed",
    )?;
    a1.run("umount /etc/causeway/pki/server-secret")?;
    says(a1, "causeway token --server", |own| own == new)
}

pub(super) fn all_servers_are_lost(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("causeway kvstore snapshot save /mnt/store.snapshot; tar -C / -cf /mnt/etc.tar etc/causeway")?;
    // The others count further than the copy will.
    for _ in 0..3 {
        let token = a2.run("causeway token --renew")?;
        says(a1, "causeway token", |own| own == token)?;
    }
    a1.run("ip route show default | cut -d' ' -f3 >/mnt/gateway")?;
    ["a1", "a2", "a3"].into_iter().try_for_each(|name| hosts.host(name)?.lose())
}

/// Regression: a store that had never admitted servers was replaced without `--force`.
pub(super) fn wrong_snapshots_are_refused(hosts: &Hosts) -> Result<()> {
    let b1 = hosts.host("b1")?;
    b1.run("causeway up --cluster-name beta; causeway kvstore snapshot save /mnt/beta.snapshot")?;
    refuses(b1, "causeway recover --snapshot /mnt/beta.snapshot", "nothing is changed: the store works")?;
    refuses(b1, "causeway recover --snapshot /mnt/store.snapshot --force", "of cluster alpha, and this is beta")?;
    // Regression: the snapshot of an interrupted recovery stayed.
    b1.run("cd /var/lib; touch causeway-store.rescued; causeway leave --force; test ! -e causeway-store.rescued")
        .map(drop)
}

/// Regression: a reader that had gone ended the command while the store was stopped.
pub(super) fn a_new_machine_recovers(hosts: &Hosts) -> Result<()> {
    hosts.host("b1")?.run(
        "tar -C / -xf /mnt/etc.tar
         causeway recover --snapshot /mnt/store.snapshot --address 192.168.50.35 2> >(true)
         causeway token --revoke a4; causeway token --server --renew >/mnt/token",
    )?;
    has_voters(hosts.host("b1")?, &["a1"])
}

/// Regressions: the copy did not tell whom to stop. The member's certificate had the machine's name, so no server could join. A former server brought the old token back
/// and let the revoked host in. `leave` removed the member that had the host's name.
pub(super) fn former_servers_undo_nothing(hosts: &Hosts) -> Result<()> {
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    const PLUG_IN: &str = "ip link set eth0 up; ip route replace default via $(cat /mnt/gateway)";
    let join = "causeway join --server 192.168.50.35 $(cat /mnt/token)";
    a2.run(&format!("{PLUG_IN}; systemctl start causeway-store causeway-join causeway-agent || true"))?;
    says(a2, "cat /var/lib/causeway-store/retired", |reason| reason.contains("replaced by a recovery"))?;
    // Regression: the snapshot of an interrupted recovery stayed, and the next one advised to go back to it.
    a2.run(&format!("cd /var/lib; touch causeway-store.rescued; {join}; test ! -e causeway-store.rescued"))?;
    // Regression: only the recovered server called the former ones.
    says(a2, "cat /var/lib/causeway-store/former-members", |urls| urls.contains("192.168.50.33"))?;
    for host in [a2, b1] {
        says(host, "cat /etc/causeway/pki/hosts", |known| known.contains("a4 revoked"))?;
    }
    b1.run("causeway token --server | cmp - /mnt/token")?;
    a1.run(PLUG_IN)?;
    refuses(a1, join, "the store's member a1 is another machine")?;
    a1.run("causeway leave")?;
    says(b1, "causeway kvstore member list", |list| list.contains(", a1, ") && list.contains(", a2, "))?;
    b1.run("causeway kvstore member remove a2")?;
    says(a2, "causeway status --brief || true", |brief| brief.contains("this server's member has stopped for good"))
}

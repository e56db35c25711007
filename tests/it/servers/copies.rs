//! Images and clones of servers, none of which may go on as a second store.

use anyhow::Result;
use testbed::wait_until;

use super::has_voters;
use crate::hosts::steps::{refuses, says};
use crate::hosts::{Host, Hosts, WITHIN};

const RETIRED: &str = "cat /var/lib/causeway-store/retired";
const PLUG_IN: &str = "ip link set eth0 up; systemctl start causeway-store || true";

/// That of a1, before it admits servers.
pub(super) fn take_an_image(hosts: &Hosts) -> Result<()> {
    let image = "systemctl stop causeway-store
         tar -C / -cf /mnt/image.tar etc/causeway/store.yaml var/lib/causeway-store/
         tar -C / -cf /mnt/early-etc.tar etc/causeway
         systemctl start causeway-store";
    hosts.host("a1")?.run(image).map(drop)
}

/// Leaves the store stopped.
fn put_image_back(a1: &Host) -> Result<()> {
    a1.run(
        "systemctl stop causeway-store
         rm -rf /var/lib/causeway-store/* /etc/causeway/pki/{member*,server-secret,*-peers} /var/lib/causeway/store-members
         tar -C / -xf /mnt/image.tar",
    )
    .map(drop)
}

fn the_image_stops_and_joins(hosts: &Hosts) -> Result<()> {
    let (a1, token) = (hosts.host("a1")?, hosts.host("a2")?.run("causeway token --server")?);
    put_image_back(a1)?;
    a1.run("systemctl start causeway-store || true")?;
    says(a1, RETIRED, |reason| reason.contains("before its cluster had other members"))?;
    a1.run(&format!("causeway join --server 192.168.50.32 {token}"))?;
    has_voters(a1, &["a1", "a2", "a3"])
}

/// Regression: it has no peer port, so it went on as a second store with the same ID, and was OK.
pub(super) fn an_image_from_before_there_were_servers_stops(hosts: &Hosts) -> Result<()> {
    the_image_stops_and_joins(hosts)
}

/// Regression: nobody called its address any more.
pub(super) fn the_image_of_a_removed_server_stops(hosts: &Hosts) -> Result<()> {
    let a2 = hosts.host("a2")?;
    a2.run("causeway kvstore member remove a1")?;
    has_voters(a2, &["a2", "a3"])?;
    // Regression: without its data, the server did not know of the removal, and was OK.
    let a1 = hosts.host("a1")?;
    a1.run("systemctl stop causeway-store; rm -r /var/lib/causeway-store/*")?;
    says(a1, "causeway status --brief || true", |brief| brief.contains("this server has no member in the store"))?;
    the_image_stops_and_joins(hosts)
}

/// Regression: a server knew only of the removals that it had seen.
pub(super) fn a_server_that_came_later_stops_the_image(hosts: &Hosts) -> Result<()> {
    let (a1, a2, a3, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("a3")?, hosts.host("b1")?);
    a1.run("systemctl stop causeway-{store,join}")?;
    wait_until("a1 is removed", WITHIN, || a2.run("causeway kvstore member remove a1"))?;
    b1.run(&format!("causeway join --server 192.168.50.32 {}", a2.run("causeway token --server")?))?;
    has_voters(b1, &["a2", "a3", "b1"])?;
    // Their members stay, but call nobody.
    [a2, a3].iter().try_for_each(|host| host.run("systemctl stop causeway-join").map(drop))?;
    put_image_back(a1)?;
    a1.run("systemctl start causeway-store || true")?;
    says(a1, RETIRED, |reason| reason.contains("before its cluster had other members"))
}

/// Regression: it asked only the servers that its files named, and then stopped those that its data named.
pub(super) fn early_files_beside_later_data_stop_no_majority(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run(
        "systemctl stop causeway-{store,join,operator,agent}; mv /etc/causeway /srv/etc; mv /var/lib/causeway/store-members /srv
         tar -C / -xf /mnt/early-etc.tar",
    )?;
    wait_until("the others take a write", WITHIN, || {
        hosts.host("a2")?.run("causeway kvstore set --key later --value 1")
    })?;
    refuses(a1, "causeway recover", "nothing is changed: the store works")?;
    a1.run("rm -r /etc/causeway; mv /srv/etc /etc/causeway; systemctl start causeway-{store,join,operator,agent}")?;
    has_voters(a1, &["a1", "a2", "a3"])
}

/// Regression: the restored store knew none of the others, so both went on.
pub(super) fn a_restore_on_an_early_image_stops_the_others(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run("causeway kvstore snapshot save /mnt/store.snapshot")?;
    put_image_back(a1)?;
    a1.run("causeway recover --snapshot /mnt/store.snapshot --force")?;
    let others = [hosts.host("a2")?, hosts.host("a3")?];
    others.iter().try_for_each(|host| says(host, RETIRED, |reason| reason.contains("replaced by a recovery")))?;
    let token = a1.run("causeway token --server 2>/dev/null")?;
    others.iter().try_for_each(|host| host.run(&format!("causeway join --server 192.168.50.31 {token}")).map(drop))?;
    has_voters(a1, &["a1", "a2", "a3"])
}

/// Regression: the only server that the copy knew stopped, and the two others went on.
pub(super) fn a_recovery_with_an_early_copy_stops_the_later_servers(hosts: &Hosts) -> Result<()> {
    let servers = [hosts.host("a1")?, hosts.host("a2")?, hosts.host("a3")?];
    servers[0].run("causeway kvstore snapshot save /mnt/store.snapshot")?;
    let (b1, recover) = (hosts.host("b1")?, "causeway recover --snapshot /mnt/store.snapshot --address 192.168.50.35");
    servers[0].lose()?;
    wait_until("the others take a write", WITHIN, || servers[1].run("causeway kvstore set --key later --value 1"))?;
    b1.run("tar -C / -xf /mnt/early-etc.tar")?;
    // Regression: it did not know whom to ask, and the majority went on as a second store.
    refuses(b1, &format!("{recover} --force"), "could go on as a second one")?;
    servers[1..].iter().try_for_each(|host| host.lose())?;
    b1.run(recover)?;
    // Regression: only the first one could name the others.
    for some in [&servers[1..], &servers[..1]] {
        some.iter().try_for_each(|host| host.run(PLUG_IN).map(drop))?;
        some.iter().try_for_each(|host| says(host, RETIRED, |reason| reason.contains("replaced by a recovery")))?;
    }
    Ok(())
}

/// Regression: neither store knew of the other, a host changed from one to the other without a word, and all were OK.
pub(super) fn a_host_names_the_servers_that_a_copy_lacks(hosts: &Hosts) -> Result<()> {
    let (others, a4) = ([hosts.host("a2")?, hosts.host("a3")?], hosts.host("a4")?);
    hosts.host("a1")?.lose()?;
    hosts
        .host("b1")?
        .run("tar -C / -xf /mnt/early-etc.tar; causeway recover --empty --address 192.168.50.35 >/mnt/join")?;
    says(a4, "causeway status | grep ^KVStore || true", |line| line.contains("Ok"))?;
    refuses(a4, "$(cat /mnt/join)", "nothing is changed: this host's store works")?;
    refuses(others[0], "$(cat /mnt/join)", "is a second one")?;
    a4.run("$(cat /mnt/join) --force")?;
    others.iter().try_for_each(|host| says(host, RETIRED, |reason| reason.contains("replaced by a recovery")))
}

/// Regression: `join --server` and `leave` removed the member of the original.
pub(super) fn a_clone_leaves_its_original_alone(hosts: &Hosts) -> Result<()> {
    let (a3, b1) = (hosts.host("a3")?, hosts.host("b1")?);
    let token = a3.run("tar -C / -cf /mnt/clone.tar etc/causeway; causeway token --server")?;
    b1.run("tar -C / -xf /mnt/clone.tar")?;
    for command in [format!("causeway join --server 192.168.50.31 {token}"), "causeway leave".to_owned()] {
        refuses(b1, &command, "has the files of the server at 192.168.50.33")?;
    }
    b1.run("causeway leave --force")?;
    has_voters(a3, &["a1", "a2", "a3"])
}

/// Regression: the original went on under the same ID when it returned. While it ran, the copy stopped it without a word.
pub(super) fn a_copy_that_moves_stops_its_original(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    a1.run("systemctl stop causeway-store; tar -C / -cf /mnt/copy.tar etc/causeway var/lib/causeway-store/; systemctl start causeway-store")?;
    b1.run("tar -C / -xf /mnt/copy.tar")?;
    refuses(b1, "causeway up --address 192.168.50.35", "nothing is changed: this host has the files of the server at")?;
    a1.lose()?;
    b1.run("causeway up --address 192.168.50.35")?;
    a1.run("ip link set eth0 up; systemctl start causeway-store || true")?;
    says(a1, RETIRED, |reason| reason.contains("replaced by a recovery"))
}

/// Regression: `status` advised the `join` that set the writes aside, and neither said so.
pub(super) fn the_last_copy_of_a_write_is_given_up_only_by_force(hosts: &Hosts) -> Result<()> {
    let (a1, a2, a3) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("a3")?);
    let join = format!("causeway join --server 192.168.50.32 {}", a1.run("causeway token --server")?.trim());
    a3.run("systemctl stop causeway-store")?;
    a2.run("systemctl stop causeway-store; cp -a /var/lib/causeway-store /srv/copy; systemctl start causeway-store")?;
    wait_until("two take a write", WITHIN, || a1.run("causeway kvstore set --key forgotten --value 1"))?;
    a1.run("systemctl stop causeway-store")?;
    a2.run(
        "systemctl stop causeway-store; rm -r /var/lib/causeway-store/* ; cp -a /srv/copy/. /var/lib/causeway-store; rm -r /srv/copy
         systemctl start causeway-store",
    )?;
    a3.run("systemctl start causeway-store")?;
    wait_until("the others take a write", WITHIN, || a3.run("causeway kvstore set --key later --value 1"))?;
    a1.run("systemctl start causeway-store || true")?;
    says(a1, "causeway status --brief || true", |brief| brief.contains("writes that the others have forgotten"))?;
    // Regression: a full disk leaves the reason empty, which turned the guard off.
    a1.run(": >/var/lib/causeway-store/retired")?;
    for command in [&join, "causeway leave"] {
        refuses(a1, command, "nothing is changed: this server has acknowledged writes")?;
    }
    a1.run(&format!("{join} --force"))?;
    has_voters(a1, &["a1", "a2", "a3"])?;
    // What was given up can still be read.
    a1.run(
        "aside=$(ls -d /var/lib/causeway-store/before-* | tail -1)
         causeway kvstore snapshot save /mnt/aside.snapshot --data-dir $aside; grep -q forgotten /mnt/aside.snapshot",
    )
    .map(drop)
}

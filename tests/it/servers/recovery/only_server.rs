//! Steps with a single server.

use anyhow::{Context, Result, ensure};

use super::has_value;
use crate::hosts::Hosts;
use crate::hosts::steps::{refuses, says};
use crate::servers::add_pod;

const APPLIED: &str = "/var/lib/causeway/applied.json";
const POLICY: &str = "
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: other}
spec: {endpointSelector: {matchLabels: {app: other}}, ingress: [{}]}
";

/// Regression: a disk that had been missing at one boot brought the former store back, with its policies, and all was OK.
pub(super) fn a_replaced_store_starts_only_by_force(hosts: &Hosts) -> Result<()> {
    const SERVE: &str = "timeout 20 causeway kvstore serve --config-file /etc/causeway/store.yaml";
    let a1 = hosts.host("a1")?;
    a1.run(
        "causeway kvstore set --key k --value former; systemctl stop causeway-store
         mount -t tmpfs -o mode=700 missing /var/lib/causeway-store; systemctl start causeway-store",
    )?;
    says(a1, "cat /etc/causeway/pki/own-stores", |ids| ids.lines().count() == 2)?;
    a1.run("systemctl stop causeway-store; umount /var/lib/causeway-store")?;
    refuses(a1, SERVE, "which another one has replaced on this server")?;
    refuses(a1, "causeway recover", "policies would go back")?;
    a1.run("causeway recover --force")?;
    has_value(a1, "former")
}

/// Regression: all was OK without backups, and the next start of the store never ended.
pub(super) fn a_backup_directory_that_hangs_shows_and_holds_nothing_up(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    // Nobody serves this mount, so it hangs until the device is closed.
    a1.run(
        "mkdir /srv/nas; exec 7<>/dev/fuse; mount -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0 nas /srv/nas
         sleep 600 </dev/null >/dev/null 2>&1 & echo $! >/run/nas.pid",
    )?;
    a1.run("echo 'backup-dir: /srv/nas/backups' >>/etc/causeway/store.yaml; systemctl restart causeway-store")?;
    says(a1, "causeway status || true", |status| {
        status.contains("cannot save its backups: /srv/nas/backups: it has not answered")
    })?;
    a1.run("sed -i /^backup-dir/d /etc/causeway/store.yaml; timeout 20 systemctl restart causeway-store")?;
    a1.run("kill $(cat /run/nas.pid); umount -l /srv/nas; causeway status --brief --wait").map(drop)
}

/// Regression: for 15 minutes its pods were backends and passed policies, and all was OK.
pub(super) fn a_host_that_has_left_stays_out(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    says(a1, "causeway ip list", |addresses| addresses.contains("10.3.1.2"))?;
    a1.run("causeway kvstore snapshot save /mnt/store.snapshot")?;
    hosts.host("a4")?.run("causeway leave --force")?;
    let a2 = hosts.host("a2")?;
    a2.run(&format!("$(cat /mnt/join)\n{}", add_pod("heir")))?;
    says(a2, "causeway node list", |nodes| nodes.contains("10.3.1.0/24"))?;
    a2.run("systemctl stop causeway-agent")?;
    // As on a new machine, nothing but the snapshot tells of the hosts.
    a1.run(
        "systemctl stop causeway-{store,agent,operator}; rm -r /var/lib/causeway-store/*
         causeway recover --snapshot /mnt/store.snapshot --force",
    )?;
    let listed = a1.run("for prefix in cilium/ causeway/; do causeway kvstore get --recursive $prefix; done")?;
    let keys: Vec<&str> = listed.lines().filter_map(|line| line.split(' ').next()).collect();
    ensure!(keys.contains(&"causeway/v1/alpha/nodes/a1"), "{keys:?}");
    ensure!(!keys.iter().any(|key| key.ends_with("/a4") || key.ends_with("/10.3.1.2")), "{keys:?}");
    // Regression: it got its former range, and the other's pods were disconnected.
    let added = hosts.host("a4")?.run(&format!("$(cat /mnt/join) >/dev/null 2>&1\n{}", add_pod("again")))?;
    ensure!(!added.contains("10.3.1."), "{added}");
    a2.run("systemctl start causeway-agent")?;
    says(a1, "causeway kvstore get causeway/v1/alpha/ipam/nodes/a2 || true", |ranges| ranges.contains("10.3.1.0/24"))
}

/// Regression: the snapshot's node counted as back, so its newer pods were dropped. Without that node, its removal told nobody.
pub(super) fn a_host_that_is_away_stays_until_it_is_removed(hosts: &Hosts) -> Result<()> {
    let (a1, a4) = (hosts.host("a1")?, hosts.host("a4")?);
    a1.run("causeway kvstore snapshot save /mnt/store.snapshot")?;
    a4.run(&add_pod("newer"))?;
    says(a1, "causeway ip list", |addresses| addresses.contains("10.3.1.3"))?;
    a4.run("systemctl stop causeway-agent")?;
    a1.run("causeway recover --snapshot /mnt/store.snapshot --force")?;
    says(a1, "causeway status --verbose || true", |status| {
        status.contains("cilium/state/nodes/v1/alpha/ that it lacks")
    })?;
    says(a1, "causeway ip list", |addresses| addresses.contains("10.3.1.3"))?;
    says(a1, "causeway kvstore get --recursive cilium/state/nodes/", |nodes| nodes.contains("/alpha/a1"))?;
    a1.run("causeway node remove a4 --force")?;
    says(a1, "causeway node list", |nodes| !nodes.contains("/a4"))?;
    // What tells later readers of the removal does not hold the name.
    a4.run("systemctl start causeway-agent")?;
    says(a1, "causeway node list", |nodes| nodes.contains("/a4"))
}

/// Regression: `recover` and `token --server` stopped the member, whose memory had the only whole copy.
pub(super) fn a_recovery_goes_on_from_memory(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run("causeway kvstore set --key k --value first; printf damage | dd of=$(ls /var/lib/causeway-store/wal/*.wal | head -1) conv=notrunc")?;
    a1.run("causeway recover")?;
    has_value(a1, "first")?;
    // Regression: without any log, `recover` advised --empty, which advised to leave that out.
    a1.run("rm /var/lib/causeway-store/wal/*.wal")?;
    says(a1, "causeway status --brief || true", |status| status.contains("has lost its files"))?;
    a1.run("causeway recover")?;
    has_value(a1, "first")?;
    a1.run("causeway kvstore set --key k --value second; rm /var/lib/causeway-store/checkpoints/*")?;
    says(a1, "causeway status | grep KVStore || true", |status| !status.contains("Ok"))?;
    says(a1, "causeway status --brief || true", |status| status.contains("has lost its files"))?;
    refuses(a1, "causeway token --server", "nothing is changed: the store would restart")?;
    // Regression: a run that had failed started the member on what was left, and the next one overwrote the snapshot.
    a1.run("mkdir /var/lib/causeway-store/restoring; mount -t tmpfs busy /var/lib/causeway-store/restoring")?;
    refuses(a1, "causeway recover", "go on by `causeway recover --snapshot /var/lib/causeway-store.rescued`")?;
    a1.run("umount /var/lib/causeway-store/restoring")?;
    refuses(a1, "causeway recover", "nothing is changed: an earlier run has saved")?;
    // The spare snapshot of an interrupted run may be the only copy, so a restore of another file leaves it.
    a1.run(
        "cd /var/lib; test ! -e causeway-store.spare; touch causeway-store.spare
         causeway recover --snapshot causeway-store.rescued; test ! -e causeway-store.rescued; rm causeway-store.spare",
    )?;
    has_value(a1, "second")?;
    // Regression: a member without its address was not asked, and so was restarted.
    a1.run(
        "rm /var/lib/causeway-store/wal/*.wal; gateway=$(ip route show default | cut -d' ' -f3)
         ip -4 address flush dev eth0; ip address add 192.168.50.41/24 dev eth0; ip route add default via $gateway
         causeway up --address 192.168.50.41",
    )?;
    has_value(a1, "second")
}

/// Regression: the snapshot had the revocation under a key that the copy lacks.
pub(super) fn a_copy_from_before_there_were_servers_undoes_no_revocation(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    a1.run(
        "cd /mnt; tar -C / -cf etc.tar etc/causeway; causeway token --server
         causeway token --revoke a4; causeway token --renew >token; causeway kvstore snapshot save store.snapshot",
    )?;
    a1.lose()?;
    b1.run("cd /mnt; tar -C / -xf etc.tar; causeway recover --snapshot store.snapshot --address 192.168.50.35")?;
    says(b1, "cat /etc/causeway/pki/hosts", |known| known.contains("a4 revoked"))?;
    b1.run("causeway token | cmp - /mnt/token").map(drop)
}

/// Regression: the revoked host could write again, and the former token was valid. `join` waited for the lost host's keys.
pub(super) fn an_older_copy_undoes_no_revocation(hosts: &Hosts) -> Result<()> {
    const PAGE: &str = include_str!("../../../../docs/troubleshooting.md");
    let (_, section) = PAGE.split_once("## The first host is gone\n").context("the page has no such section")?;
    let way_back = section.split("```\n").nth(3).context("it has no second block of commands")?;
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    hosts.host("a2")?.run("$(cat /mnt/join)")?;
    a1.run(
        "cd /mnt; tar -C / -cf causeway-etc.tar etc/causeway
         causeway token --revoke a2; causeway token --renew >token; causeway kvstore snapshot save causeway.snapshot",
    )?;
    hosts.host("a3")?.run(&format!("causeway join 192.168.50.31 $(cat /mnt/token)\n{}", add_pod("late")))?;
    a1.lose()?;
    b1.run(&format!("cd /mnt; {{ {} }} >log", way_back.replace("NEW", "192.168.50.35")))?;
    says(b1, "cat /etc/causeway/pki/hosts", |known| known.contains("a2 revoked"))?;
    b1.run("causeway token | cmp - /mnt/token; head -1 /mnt/log | grep -f /mnt/token >/mnt/join")?;
    // Regression: the host stayed with a former store that answered.
    a1.run("iptables -I INPUT -s 192.168.50.35 -j DROP; ip link set eth0 up; systemctl start causeway-store")?;
    hosts.host("a4")?.run("$(cat /mnt/join) --force; grep -q 192.168.50.35 /etc/causeway/store-client.yaml")?;
    // Regression: that went on for good, and was OK.
    a1.run("iptables -D INPUT 1")?;
    says(a1, "cat /var/lib/causeway-store/retired", |reason| reason.contains("replaced by a recovery"))?;
    a1.lose()
}

/// Regression: the store refused it, and had given its range to the new server.
pub(super) fn a_host_that_joined_after_the_backup_keeps_its_pods(hosts: &Hosts) -> Result<()> {
    hosts.host("a3")?.run("$(cat /mnt/join)")?;
    says(hosts.host("a4")?, "ip netns exec web ping -c1 -W1 10.3.3.2 || true", |ping| ping.contains("1 received"))?;
    says(hosts.host("b1")?, "causeway node list", |nodes| {
        nodes.lines().any(|it| it.contains("/a3") && it.contains("10.3.3.0/24"))
    })
}

/// Regression: after `token --server`, neither `up` nor `recover` began without data.
pub(super) fn the_store_begins_empty(hosts: &Hosts) -> Result<()> {
    let b1 = hosts.host("b1")?;
    b1.run("causeway token --server; causeway up")?;
    refuses(b1, "causeway recover --empty", "nothing is changed: this server has the data")?;
    b1.run(&format!("causeway apply -f - <<'EOF'{POLICY}EOF"))?;
    says(hosts.host("a4")?, &format!("cat {APPLIED}"), |copy| copy.contains("CiliumNetworkPolicy"))?;
    b1.run(
        "systemctl stop causeway-{store,agent,operator}; rm -r /var/lib/causeway-store /var/lib/causeway/*applied.*",
    )?;
    refuses(b1, "causeway recover", "--empty")?;
    b1.run("causeway recover --empty")?;
    a_policy_that_only_hosts_have_is_not_ok(hosts)?;
    says(b1, "causeway node list", |nodes| nodes.contains("/a4"))?;
    b1.run("causeway kvstore get causeway/v1/alpha/ipam/first-store | grep ' 0$'")?;
    says(hosts.host("a4")?, &format!("{} || true", add_pod("afresh")), |added| added.contains("10.3.1."))
}

/// Regression: a server without a copy of the applied objects enforced none, was OK, and let hosts join.
fn a_policy_that_only_hosts_have_is_not_ok(hosts: &Hosts) -> Result<()> {
    const ADVICE: &str = "has applied objects that the store lacks, such as CiliumNetworkPolicy/default/other";
    let b1 = hosts.host("b1")?;
    says(b1, "causeway status || true", |status| status.contains(ADVICE))?;
    refuses(hosts.host("a2")?, "causeway leave --force; $(cat /mnt/join)", ADVICE)?;
    hosts.host("a4")?.run(&format!("scp {APPLIED} b1:"))?;
    b1.run("causeway apply -f applied.json")?;
    says(b1, "causeway policy get", |policies| policies.contains("default/other"))?;
    says(b1, "causeway status || true", |status| !status.contains("k8s/applied"))?;
    says(b1, "causeway kvstore get --recursive causeway/v1/alpha/ || true", |keys| !keys.contains("kept-objects"))
}

/// Regression: without peer ports, both were OK. `recover` left the member retired, and said that it was done.
pub(super) fn two_recovered_stores_say_so(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    let gateway = b1.run("ip route show default | cut -d' ' -f3")?;
    a1.run(&format!("ip link set eth0 up; ip route replace default via {gateway}"))?;
    refuses(a1, "causeway recover", "nothing is changed: a store on other servers has stopped")?;
    a1.run("causeway recover --force >/dev/null")?;
    [a1, b1]
        .iter()
        .try_for_each(|host| says(host, "causeway status || true", |status| status.contains("a second store")))
}

/// Regression: its list of members named that store as one to keep away from.
pub(super) fn a_host_can_return_to_a_store_that_it_has_left(hosts: &Hosts) -> Result<()> {
    let a4 = hosts.host("a4")?;
    for (server, address) in [("a1", "192.168.50.31"), ("b1", "192.168.50.35")] {
        says(hosts.host(server)?, &format!("causeway kvstore set --key causeway/server --value {server}"), |_| true)?;
        // With two stores, no agent is healthy.
        a4.run(&format!("causeway join {address} $(cat /mnt/token) --force --wait 1s || true"))?;
        says(a4, "causeway kvstore get causeway/server", |value| value.contains(server))?;
    }
    Ok(())
}

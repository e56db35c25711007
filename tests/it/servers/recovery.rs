//! `causeway recover`, and the ways back for the other servers and hosts.

use anyhow::{Context, Result, ensure};
use kvstore_server::pb::etcdserverpb::alarm_request::AlarmAction;
use kvstore_server::pb::etcdserverpb::{AlarmRequest, AlarmType};
use prost::Message;
use testbed::wait_until;

use super::{add_pod, begin, copies, follow, grow, has_voters, start};
use crate::hosts::steps::{on_hosts, refuses, says};
use crate::hosts::{Host, Hosts, WITHIN};

const APPLIED: &str = "/var/lib/causeway/applied.json";
const POLICY: &str = "
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: other}
spec: {endpointSelector: {matchLabels: {app: other}}, ingress: [{}]}
";

#[test]
fn a_recovery_leaves_one_store_that_all_find() {
    on_hosts(start)
        .stage("a cluster", begin)
        .stage("three servers", grow)
        .stage("a working store", a_working_store_is_left_alone)
        .step("a closed port", a_closed_port_between_followers_is_not_ok)
        .step("closed client ports", a_majority_that_does_not_answer_here_is_left_alone)
        .step("an alarm", an_alarm_is_not_ok)
        .step("lost keys", lost_keys_show_and_come_back)
        .stage("a mistaken recovery", a_join_gives_a_mistaken_recovery_up)
        .stage("later writes", the_server_with_the_latest_writes_is_named)
        .step("forgotten writes", copies::the_last_copy_of_a_write_is_given_up_only_by_force)
        .stage("a restore", a_snapshot_takes_the_place_of_all_members)
        .stage("a lost disk", a_server_without_its_data_comes_back)
        .stage("a restore while the others are off", servers_that_were_off_stop_their_members)
        .stage("a second recovery", the_later_of_two_recoveries_holds)
        .stage("another address", the_survivor_moves)
        .run();
}

fn has_value(host: &Host, value: &str) -> Result<()> {
    says(host, "causeway kvstore get k", |read| read.contains(value))
}

/// Regression: `up --force-new-cluster` retired the two healthy members. A server whose member was down lost the store.
fn a_working_store_is_left_alone(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    a1.run("causeway kvstore set --key k --value saved; causeway kvstore snapshot save /mnt/store.snapshot")?;
    a3.run("systemctl stop causeway-store; systemctl restart causeway-agent")?;
    says(a3, "causeway status --brief || true", |brief| brief.contains("degraded: store members: a3 does not answer"))?;
    wait_until("the others take a write", WITHIN, || a3.run("causeway kvstore set --key k --value later"))?;
    for command in
        ["causeway recover", "causeway up --force-new-cluster", "causeway recover --snapshot /mnt/store.snapshot"]
    {
        refuses(a3, command, "nothing is changed: the store works")?;
    }
    refuses(a3, "causeway recover --force --address 192.0.2.1", "already")?;
    // Regression: a recovery that failed left the member disabled.
    a3.run("mount --bind -o ro /var/lib/causeway-store/checkpoints{,}")?;
    refuses(a3, "causeway recover --force", "Read-only file system")?;
    a3.run("systemctl is-enabled causeway-store; systemctl stop causeway-store; umount /var/lib/causeway-store/checkpoints")?;
    a3.run("systemctl start causeway-store; causeway status --brief --wait")?;
    has_value(a3, "later")
}

/// Regression: all was OK, and the next restart of the leader stopped the store.
fn a_closed_port_between_followers_is_not_ok(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    a1.run("causeway kvstore member move-leader a1")?;
    a3.run("iptables -I INPUT -s 192.168.50.32 -p tcp --dport 2380 -j DROP")?;
    says(a1, "causeway status --brief || true", |brief| brief.contains("a3 is not reached by member a2"))?;
    says(a1, "causeway doctor || true", |found| found.contains("must reach the peer port"))?;
    a3.run("iptables -D INPUT 1; causeway status --brief --wait").map(drop)
}

/// Regression: `recover` stopped the two others at their peer ports, where it had not asked them.
fn a_majority_that_does_not_answer_here_is_left_alone(hosts: &Hosts) -> Result<()> {
    let a3 = hosts.host("a3")?;
    a3.run("iptables -I OUTPUT -o eth0 -p tcp --dport 2379 -j REJECT --reject-with tcp-reset")?;
    refuses(a3, "causeway recover", "nothing is changed: the store works")?;
    a3.run("systemctl stop causeway-store")?;
    refuses(a3, "causeway recover", "nothing is changed: the store works")?;
    // Regression: without certificates that it could use, it took them for lost.
    a3.run("rm /etc/causeway/pki/member-client.crt")?;
    refuses(a3, "causeway recover", "this server cannot ask them")?;
    a3.run("iptables -D OUTPUT 1; causeway up; causeway status --brief --wait").map(drop)
}

/// Regression: the store still listed that server, so `join` started its member, which stopped the working majority.
fn a_join_gives_a_mistaken_recovery_up(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    let token = a1.run("causeway kvstore member move-leader a1 >/dev/null; causeway token --server")?;
    a3.run(
        "iptables -I INPUT -i eth0 -j DROP; iptables -I OUTPUT -o eth0 -p tcp -j REJECT --reject-with tcp-reset
         causeway recover --force --wait 1s || true
         systemctl stop causeway-join causeway-store; iptables -D INPUT 1; iptables -D OUTPUT 1",
    )?;
    wait_until("the majority takes a write", WITHIN, || a1.run("causeway kvstore set --key meanwhile --value kept"))?;
    a3.run(&format!("causeway join --server 192.168.50.31 {token}"))?;
    has_voters(a3, &["a1", "a2", "a3"])?;
    says(a3, "causeway kvstore get meanwhile", |value| value.contains("kept"))
}

/// Regressions: it was OK until an agent's write had failed. The member that CORRUPT names was "in sync".
fn an_alarm_is_not_ok(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    let list = a1.run("causeway kvstore member list")?;
    let a3 = list.lines().find(|line| line.contains(", a3, ")).and_then(|line| line.split(',').next());
    let a3 = u64::from_str_radix(a3.context("a3 is no member")?, 16)?;
    for (alarm, member_id, expected) in [
        (AlarmType::Nospace, 0, "refuses writes for the alarm NOSPACE"),
        (AlarmType::Corrupt, a3, "a3 is named by the alarm CORRUPT"),
    ] {
        raise(a1, &AlarmRequest { action: AlarmAction::Activate.into(), member_id, alarm: alarm.into() })?;
        let brief = a1.run("causeway status --brief || true")?;
        ensure!(brief.contains(expected), "{brief}");
        a1.run("causeway kvstore alarm disarm; causeway status --brief --wait")?;
    }
    Ok(())
}

/// Regressions: `token --server` made another authority, and all was OK until the next restart. `join` passed the loss on, and `up`
/// began a new cluster on the data (k3s-io/k3s#13371).
fn lost_keys_show_and_come_back(hosts: &Hosts) -> Result<()> {
    let (a2, a3) = (hosts.host("a2")?, hosts.host("a3")?);
    let token = a2.run("causeway token --server")?;
    a3.run("cd /etc/causeway/pki; rm members-ca.key member.key; : >store.crt")?;
    refuses(a3, "causeway status --brief", "this server has lost /etc/causeway/pki/members-ca.key")?;
    says(a2, "causeway doctor || true", |found| found.contains("has lost /etc/causeway/pki/members-ca.key"))?;
    refuses(a3, "causeway token --server", "nothing is changed: this server has lost")?;
    refuses(a2, &format!("causeway join --server 192.168.50.33 {token}"), "ask another server")?;
    a3.run(&format!("causeway join --server 192.168.50.32 {token}"))?;
    a3.run("causeway status --brief --wait; mount -t tmpfs none /etc/causeway")?;
    refuses(a3, "causeway up --cluster-name alpha --cluster-pool-ipv4-cidr 10.99.0.0/16", "would shut its hosts out")?;
    a3.run("umount /etc/causeway; causeway status --brief --wait").map(drop)
}

/// No command raises one.
fn raise(a1: &Host, request: &AlarmRequest) -> Result<()> {
    let message = request.encode_to_vec();
    let frame = [0, 0, 0, 0, u8::try_from(message.len())?].into_iter().chain(message);
    let escaped = frame.map(|byte| format!(r"\{byte:o}")).collect::<Vec<_>>().concat();
    let send = format!(
        r"cd /etc/causeway/pki; printf '{escaped}' |
          curl -sS --fail --http2 --noproxy '*' --cacert ca.crt --cert root.crt --key root.key -o /dev/null --data-binary @- \
            -H 'content-type: application/grpc' https://192.168.50.31:2379/etcdserverpb.Maintenance/Alarm"
    );
    a1.run(&send).map(drop)
}

/// Regression: a member without a leader was taken for one that does not answer. `status --brief` was OK until the agent had noticed it.
fn the_server_with_the_latest_writes_is_named(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    a3.run("systemctl stop causeway-store")?;
    wait_until("the others take a write", WITHIN, || a1.run("causeway kvstore set --key k --value latest"))?;
    hosts.host("a2")?.run("systemctl stop causeway-store")?;
    a1.run("end=$((SECONDS + 5)); while ((SECONDS < end)); do if causeway status --brief; then exit 1; fi; sleep 0.2; done")?;
    says(a3, "causeway recover --dry-run || true", |said| said.contains("the member at 192.168.50.31 has revision"))?;
    hosts.host("a2")?.run("systemctl start causeway-store")?;
    a3.run("systemctl start causeway-store; causeway status --brief --wait").map(drop)
}

/// rancher/rke2#2857. Regression: the restored member was a second store, and clients took either.
fn a_snapshot_takes_the_place_of_all_members(hosts: &Hosts) -> Result<()> {
    follow(hosts, "Restore a snapshot")?;
    has_voters(hosts.host("a1")?, &["a1", "a2", "a3"])?;
    for name in ["a1", "a2", "a3"] {
        has_value(hosts.host(name)?, "saved")?;
    }
    says(hosts.host("a4")?, &format!("{} || true", add_pod("restored")), |added| added.contains("10.3.1."))
}

fn a_server_without_its_data_comes_back(hosts: &Hosts) -> Result<()> {
    let (a2, token) = (hosts.host("a2")?, hosts.host("a1")?.run("causeway token --server")?);
    refuses(a2, &format!("causeway join --server --address 192.0.2.1 192.168.50.31 {token}"), "nothing is changed")?;
    for damage in ["rm -r /var/lib/causeway-store", "truncate -s 100 /var/lib/causeway-store/checkpoints/*"] {
        a2.run(&format!("systemctl stop causeway-store; {damage}; causeway join --server 192.168.50.31 {token}"))?;
        has_voters(a2, &["a1", "a2", "a3"])?;
    }
    Ok(())
}

/// Regression: neither the empty disk nor the snapshot told which store was replaced, and the two others went on with it.
fn servers_that_were_off_stop_their_members(hosts: &Hosts) -> Result<()> {
    let (a2, others) = (hosts.host("a2")?, [hosts.host("a1")?, hosts.host("a3")?]);
    others.iter().try_for_each(|host| host.run("systemctl stop causeway-store").map(drop))?;
    a2.run(
        "systemctl stop causeway-store; rm -r /var/lib/causeway-store; causeway recover --snapshot /mnt/store.snapshot",
    )?;
    let token = a2.run("causeway token --server")?;
    for host in others {
        host.run("systemctl start causeway-store || true")?;
        says(host, "cat /var/lib/causeway-store/retired", |reason| reason.contains("replaced by a recovery"))?;
    }
    others.iter().try_for_each(|host| host.run(&format!("causeway join --server 192.168.50.32 {token}")).map(drop))?;
    has_voters(a2, &["a1", "a2", "a3"])
}

/// Regression: both went on for good, and both were OK. The first is made by the commands of 0.3.0.
fn the_later_of_two_recoveries_holds(hosts: &Hosts) -> Result<()> {
    let (a1, a2, a3) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("a3")?);
    let token = a2.run("causeway token --server")?;
    [a1, a2, a3].iter().try_for_each(|host| host.run("systemctl stop causeway-join causeway-store").map(drop))?;
    a1.run(
        "rm -r /var/lib/causeway-store
         causeway kvstore snapshot restore /mnt/store.snapshot --data-dir=/var/lib/causeway-store
         causeway up; systemctl stop causeway-store",
    )?;
    a2.run("causeway recover")?;
    a1.run("systemctl start causeway-store || true")?;
    says(a1, "cat /var/lib/causeway-store/retired", |reason| reason.contains("that came after its own"))?;
    a3.run("systemctl start causeway-store || true")?;
    [a1, a3]
        .iter()
        .try_for_each(|host| host.run(&format!("causeway join --server 192.168.50.32 {token}")).map(drop))?;
    has_voters(a2, &["a1", "a2", "a3"])
}

/// siderolabs/talos#12720. Regression: a store that had ever admitted servers could not move.
fn the_survivor_moves(hosts: &Hosts) -> Result<()> {
    let (a2, a4) = (hosts.host("a2")?, hosts.host("a4")?);
    ["a1", "a3"].into_iter().try_for_each(|name| hosts.host(name)?.lose())?;
    a2.run(
        "systemctl stop causeway-store; gateway=$(ip route show default | cut -d' ' -f3)
         ip address del 192.168.50.32/24 dev eth0; ip address add 192.168.50.42/24 dev eth0; ip route replace default via $gateway",
    )?;
    refuses(a2, "causeway up --address 192.168.50.42", "causeway recover --address 192.168.50.42")?;
    a2.run("causeway recover --address 192.168.50.42 >/mnt/join")?;
    has_value(a2, "saved")?;
    // Regression: they called the old address, and went on as a second store.
    for host in [hosts.host("a1")?, hosts.host("a3")?] {
        host.run("ip link set eth0 up; systemctl start causeway-store || true")?;
        says(host, "cat /var/lib/causeway-store/retired", |reason| reason.contains("replaced by a recovery"))?;
    }
    a4.run("$(cat /mnt/join)")?;
    says(a4, &format!("{} || true", add_pod("moved")), |added| added.contains("10.3.1."))
}

#[test]
fn a_new_machine_takes_the_place_of_all_servers() {
    on_hosts(|| Hosts::with_package(&[("a1", 31), ("a2", 32), ("a3", 33), ("a4", 34), ("b1", 35)]))
        .stage("a cluster", begin)
        .stage("an image", copies::take_an_image)
        .stage("three servers", grow)
        .destructive_step("an early copy", |hosts| copies::a_recovery_with_an_early_copy_stops_the_later_servers(hosts))
        .destructive_step("an early copy without data", |hosts| {
            copies::a_host_names_the_servers_that_a_copy_lacks(hosts)
        })
        .destructive_step("a server that came later", |hosts| copies::a_server_that_came_later_stops_the_image(hosts))
        .step("early files", copies::early_files_beside_later_data_stop_no_majority)
        .stage("the image returns", copies::an_image_from_before_there_were_servers_stops)
        .step("a removed server's image", copies::the_image_of_a_removed_server_stops)
        .step("a restore on the image", copies::a_restore_on_an_early_image_stops_the_others)
        .step("a clone", copies::a_clone_leaves_its_original_alone)
        .step("a stale token", a_server_that_cannot_take_a_new_token_admits_nobody)
        .stage("a copy, and the loss of all", all_servers_are_lost)
        .stage("wrong snapshots", wrong_snapshots_are_refused)
        .stage("a new machine", a_new_machine_recovers)
        .stage("former servers", former_servers_undo_nothing)
        .run();
}

/// Regression: it went on with the token from before the renewal, and handed out the keys of the authority for that.
fn a_server_that_cannot_take_a_new_token_admits_nobody(hosts: &Hosts) -> Result<()> {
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

fn all_servers_are_lost(hosts: &Hosts) -> Result<()> {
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
fn wrong_snapshots_are_refused(hosts: &Hosts) -> Result<()> {
    let b1 = hosts.host("b1")?;
    b1.run("causeway up --cluster-name beta; causeway kvstore snapshot save /mnt/beta.snapshot")?;
    refuses(b1, "causeway recover --snapshot /mnt/beta.snapshot", "nothing is changed: the store works")?;
    refuses(b1, "causeway recover --snapshot /mnt/store.snapshot --force", "of cluster alpha, and this is beta")?;
    b1.run("causeway leave --force").map(drop)
}

/// Regression: a reader that had gone ended the command while the store was stopped.
fn a_new_machine_recovers(hosts: &Hosts) -> Result<()> {
    hosts.host("b1")?.run(
        "tar -C / -xf /mnt/etc.tar
         causeway recover --snapshot /mnt/store.snapshot --address 192.168.50.35 2> >(true)
         causeway token --revoke a4; causeway token --server --renew >/mnt/token",
    )?;
    has_voters(hosts.host("b1")?, &["a1"])
}

/// Regressions: the copy did not tell whom to stop. The member's certificate had the machine's name, so no server could join. A former server brought the old token back
/// and let the revoked host in. `leave` removed the member that had the host's name.
fn former_servers_undo_nothing(hosts: &Hosts) -> Result<()> {
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    const PLUG_IN: &str = "ip link set eth0 up; ip route replace default via $(cat /mnt/gateway)";
    let join = "causeway join --server 192.168.50.35 $(cat /mnt/token)";
    a2.run(&format!("{PLUG_IN}; systemctl start causeway-store causeway-join causeway-agent || true"))?;
    says(a2, "cat /var/lib/causeway-store/retired", |reason| reason.contains("replaced by a recovery"))?;
    a2.run(join)?;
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

#[test]
fn an_only_server_comes_back_on_another_machine() {
    on_hosts(|| Hosts::with_package(&[("a1", 31), ("a2", 32), ("a3", 33), ("a4", 34), ("b1", 35)]))
        .stage("a cluster", begin)
        .destructive_step("a host that has left", |hosts| a_host_that_has_left_stays_out(hosts))
        .destructive_step("a host that is away", |hosts| a_host_that_is_away_stays_until_it_is_removed(hosts))
        .destructive_step("damaged files", |hosts| a_recovery_goes_on_from_memory(hosts))
        .destructive_step("a moved copy", |hosts| copies::a_copy_that_moves_stops_its_original(hosts))
        .destructive_step("a copy from before servers", |hosts| {
            a_copy_from_before_there_were_servers_undoes_no_revocation(hosts)
        })
        .stage("an older copy", an_older_copy_undoes_no_revocation)
        .stage("a later host", a_host_that_joined_after_the_backup_keeps_its_pods)
        .stage("no snapshot", the_store_begins_empty)
        .stage("a second recovery", two_recovered_stores_say_so)
        .stage("back to a former store", a_host_can_return_to_a_store_that_it_has_left)
        .run();
}

/// Regression: for 15 minutes its pods were backends and passed policies, and all was OK.
fn a_host_that_has_left_stays_out(hosts: &Hosts) -> Result<()> {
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
fn a_host_that_is_away_stays_until_it_is_removed(hosts: &Hosts) -> Result<()> {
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
fn a_recovery_goes_on_from_memory(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run("causeway kvstore set --key k --value first; printf damage | dd of=$(ls /var/lib/causeway-store/wal/*.wal | head -1) conv=notrunc")?;
    a1.run("causeway recover")?;
    has_value(a1, "first")?;
    a1.run("causeway kvstore set --key k --value second; rm /var/lib/causeway-store/checkpoints/*")?;
    says(a1, "causeway status | grep KVStore || true", |status| !status.contains("Ok"))?;
    says(a1, "causeway status --brief || true", |status| status.contains("has lost its files"))?;
    refuses(a1, "causeway token --server", "nothing is changed: the store would restart")?;
    a1.run("causeway recover; test ! -e /var/lib/causeway-store.rescued")?;
    has_value(a1, "second")
}

/// Regression: the snapshot had the revocation under a key that the copy lacks.
fn a_copy_from_before_there_were_servers_undoes_no_revocation(hosts: &Hosts) -> Result<()> {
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
fn an_older_copy_undoes_no_revocation(hosts: &Hosts) -> Result<()> {
    const PAGE: &str = include_str!("../../../docs/troubleshooting.md");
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
fn a_host_that_joined_after_the_backup_keeps_its_pods(hosts: &Hosts) -> Result<()> {
    hosts.host("a3")?.run("$(cat /mnt/join)")?;
    says(hosts.host("a4")?, "ip netns exec web ping -c1 -W1 10.3.3.2 || true", |ping| ping.contains("1 received"))?;
    says(hosts.host("b1")?, "causeway node list", |nodes| {
        nodes.lines().any(|it| it.contains("/a3") && it.contains("10.3.3.0/24"))
    })
}

/// Regression: after `token --server`, neither `up` nor `recover` began without data.
fn the_store_begins_empty(hosts: &Hosts) -> Result<()> {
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
fn two_recovered_stores_say_so(hosts: &Hosts) -> Result<()> {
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
fn a_host_can_return_to_a_store_that_it_has_left(hosts: &Hosts) -> Result<()> {
    let a4 = hosts.host("a4")?;
    for (server, address) in [("a1", "192.168.50.31"), ("b1", "192.168.50.35")] {
        says(hosts.host(server)?, &format!("causeway kvstore set --key causeway/server --value {server}"), |_| true)?;
        // With two stores, no agent is healthy.
        a4.run(&format!("causeway join {address} $(cat /mnt/token) --force --wait 1s || true"))?;
        says(a4, "causeway kvstore get causeway/server", |value| value.contains(server))?;
    }
    Ok(())
}

//! Steps with three servers, of which one goes on.

use anyhow::{Context, Result, ensure};
use kvstore_server::pb::etcdserverpb::alarm_request::AlarmAction;
use kvstore_server::pb::etcdserverpb::{AlarmRequest, AlarmType};
use prost::Message;
use testbed::wait_until;

use super::has_value;
use crate::hosts::steps::{refuses, says};
use crate::hosts::{Host, Hosts, WITHIN};
use crate::servers::{add_pod, follow, has_voters};

/// Regression: `up --force-new-cluster` retired the two healthy members. A server whose member was down lost the store.
pub(super) fn a_working_store_is_left_alone(hosts: &Hosts) -> Result<()> {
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
pub(super) fn a_closed_port_between_followers_is_not_ok(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    a1.run("causeway kvstore member move-leader a1")?;
    a3.run("iptables -I INPUT -s 192.168.50.32 -p tcp --dport 2380 -j DROP")?;
    says(a1, "causeway status --brief || true", |brief| brief.contains("a3 is not reached by member a2"))?;
    says(a1, "causeway doctor || true", |found| found.contains("must reach the peer port"))?;
    a3.run("iptables -D INPUT 1; causeway status --brief --wait")?;

    // Regression: a member that got heartbeats and no entries, as behind too small an MTU, was in sync until it lacked 5,000.
    a3.run("iptables -I INPUT -p tcp --dport 2380 -m length --length 1000:65535 -j DROP")?;
    let value = "x".repeat(3_000);
    // Only at the leader: through a3 this write would never be answered.
    let put = "cd /etc/causeway/pki; etcdctl --endpoints=https://127.0.0.1:2379 --cacert=ca.crt --cert=root.crt --key=root.key put";
    let brief = a1.run(&format!("{put} large {value}; causeway status --brief || true"))?;
    ensure!(brief.contains("degraded: store members: a3"), "{brief}");
    a3.run("iptables -D INPUT 1; causeway status --brief --wait").map(drop)
}

/// Regression: `recover` stopped the two others at their peer ports, where it had not asked them.
pub(super) fn a_majority_that_does_not_answer_here_is_left_alone(hosts: &Hosts) -> Result<()> {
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
pub(super) fn a_join_gives_a_mistaken_recovery_up(hosts: &Hosts) -> Result<()> {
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
pub(super) fn an_alarm_is_not_ok(hosts: &Hosts) -> Result<()> {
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
pub(super) fn lost_keys_show_and_come_back(hosts: &Hosts) -> Result<()> {
    let (a2, a3) = (hosts.host("a2")?, hosts.host("a3")?);
    let token = a2.run("causeway token --server")?;
    a3.run("cd /etc/causeway/pki; rm members-ca.key member.key; : >store.crt")?;
    refuses(a3, "causeway status --brief", "this server has lost /etc/causeway/pki/members-ca.key")?;
    says(a2, "causeway doctor || true", |found| found.contains("has lost /etc/causeway/pki/members-ca.key"))?;
    refuses(a3, "causeway token --server", "nothing is changed: this server has lost")?;
    refuses(a2, &format!("causeway join --server 192.168.50.33 {token}"), "ask another server")?;
    a3.run(&format!("causeway join --server 192.168.50.32 {token}"))?;
    a3.run("causeway status --brief --wait")?;
    let full = "unshare --mount sh -ec 'cp -a /etc/causeway /run/copy; mount -t tmpfs -o size=1m none /etc/causeway
        mv /run/copy/* /etc/causeway; rm -r /run/copy; ! cat /dev/zero >/etc/causeway/filler; causeway status --brief'";
    refuses(a3, full, "the disk of /etc/causeway/pki is full")?;
    a3.run("mount -t tmpfs none /etc/causeway")?;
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
pub(super) fn the_server_with_the_latest_writes_is_named(hosts: &Hosts) -> Result<()> {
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
pub(super) fn a_snapshot_takes_the_place_of_all_members(hosts: &Hosts) -> Result<()> {
    follow(hosts, "Restore a snapshot")?;
    has_voters(hosts.host("a1")?, &["a1", "a2", "a3"])?;
    for name in ["a1", "a2", "a3"] {
        has_value(hosts.host(name)?, "saved")?;
    }
    says(hosts.host("a4")?, &format!("{} || true", add_pod("restored")), |added| added.contains("10.3.1."))
}

pub(super) fn a_server_without_its_data_comes_back(hosts: &Hosts) -> Result<()> {
    let (a2, token) = (hosts.host("a2")?, hosts.host("a1")?.run("causeway token --server")?);
    refuses(a2, &format!("causeway join --server --address 192.0.2.1 192.168.50.31 {token}"), "nothing is changed")?;
    for damage in ["rm -r /var/lib/causeway-store", "truncate -s 100 /var/lib/causeway-store/checkpoints/*"] {
        a2.run(&format!("systemctl stop causeway-store; {damage}; causeway join --server 192.168.50.31 {token}"))?;
        has_voters(a2, &["a1", "a2", "a3"])?;
    }
    Ok(())
}

/// Regression: neither the empty disk nor the snapshot told which store was replaced, and the two others went on with it.
pub(super) fn servers_that_were_off_stop_their_members(hosts: &Hosts) -> Result<()> {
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
pub(super) fn the_later_of_two_recoveries_holds(hosts: &Hosts) -> Result<()> {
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
pub(super) fn the_survivor_moves(hosts: &Hosts) -> Result<()> {
    let (a2, a4) = (hosts.host("a2")?, hosts.host("a4")?);
    ["a1", "a3"].into_iter().try_for_each(|name| hosts.host(name)?.lose())?;
    a2.run(
        "systemctl stop causeway-store; gateway=$(ip route show default | cut -d' ' -f3)
         ip address del 192.168.50.32/24 dev eth0; ip address add 192.168.50.42/24 dev eth0; ip route replace default via $gateway",
    )?;
    refuses(a2, "causeway up --address 192.168.50.42", "causeway recover --address 192.168.50.42")?;
    a2.run("causeway recover --address 192.168.50.42 >/mnt/join")?;
    has_value(a2, "saved")?;
    // Regression: a member that had been down brought back a host that had left, with a range that another one had got since.
    let keys = a2.run("causeway kvstore get --recursive cilium/state/nodes/; causeway kvstore get --recursive causeway/v1/alpha/ipam/")?;
    ensure!(!keys.contains("/a1 ") && keys.contains("restored.invalid") && keys.contains("/a2 "), "{keys}");
    // Regression: they called the old address, and went on as a second store.
    for host in [hosts.host("a1")?, hosts.host("a3")?] {
        host.run("ip link set eth0 up; systemctl start causeway-store || true")?;
        says(host, "cat /var/lib/causeway-store/retired", |reason| reason.contains("replaced by a recovery"))?;
    }
    a4.run("$(cat /mnt/join)")?;
    says(a4, &format!("{} || true", add_pod("moved")), |added| added.contains("10.3.1."))?;
    // Regression: at the address of a former member, its options named two members with one URL, and it never started again.
    hosts.host("a1")?.lose()?;
    a2.run(
        "grep ^initial-cluster: /etc/causeway/store.yaml | grep //192.168.50.31:
         ip address del 192.168.50.42/24 dev eth0; ip address add 192.168.50.31/24 dev eth0; ip route replace default via 192.168.50.1
         causeway recover --address 192.168.50.31",
    )?;
    has_value(a2, "saved")
}

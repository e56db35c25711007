//! Plain hosts with three servers, by the commands of `docs/store-members.md`.

mod administrator;
mod copies;
mod own_etcd;
mod recovery;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use crate::hosts::steps::{on_hosts, refuses, says};
use crate::hosts::{Host, Hosts, WITHIN};

const PAGE: &str = include_str!("../../docs/store-members.md");

#[test]
fn a_cluster_survives_its_first_server() {
    on_hosts(start)
        .stage("a cluster", begin)
        .destructive_step("the voter of two leaves", |hosts| the_learner_takes_the_place_of_a_voter_that_leaves(hosts))
        .stage("three servers", grow)
        .stage("the first is lost", lose_the_first)
        .stage("replace", replace)
        .stage("no majority", a_survivor_goes_on_alone)
        .run();
}

#[test]
#[ignore = "needs --long: it waits for servers that do not answer"]
fn servers_share_secrets_leave_and_recover() {
    on_hosts(start)
        .stage("a cluster", begin)
        .destructive_step("all at once", |hosts| servers_join_and_leave_at_once(hosts))
        .stage("three servers", grow)
        .destructive_step("only a removed server is left", |hosts| a_removed_server_recovers(hosts))
        .stage("secrets", a_new_token_holds_on_every_server)
        .stage("leave", a_server_leaves_and_returns)
        .stage("no majority", the_last_one_goes_on)
        .run();
}

fn start() -> Result<Hosts> {
    Hosts::with_package(&[("a1", 31), ("a2", 32), ("a3", 33), ("a4", 34)])
}

/// `a4` joins while there is one member, and has the pod `web` at 10.3.1.2.
fn begin(hosts: &Hosts) -> Result<()> {
    hosts.host("a1")?.run("causeway up --cluster-name alpha >/mnt/join")?;
    hosts.host("a4")?.run(&format!("$(cat /mnt/join)\n{}", add_pod("web")))?;
    refuses(hosts.host("a2")?, "$(cat /mnt/join) --server", "token")
}

fn grow(hosts: &Hosts) -> Result<()> {
    follow(hosts, "Three servers")?;
    has_voters(hosts.host("a3")?, &["a1", "a2", "a3"])?;
    says(hosts.host("a4")?, "causeway status", |status| {
        status.contains("a1 leads") && status.contains("a3 is in sync")
    })?;
    // Agents read the list of members every 5 s.
    std::thread::sleep(Duration::from_secs(6));
    Ok(())
}

/// Regression: `leave` stopped the host and removed its node, and only then found that the store cannot do without its member.
fn the_learner_takes_the_place_of_a_voter_that_leaves(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    the_first_token_needs_the_peer_port(a1)?;
    let token = a1.run("causeway kvstore set --key k --value kept; causeway token --server 2>/dev/null")?;
    // Regression: it had written the cluster's keys, and advised to remove a1.
    let a4 = hosts.host("a4")?;
    refuses(
        a4,
        &format!("causeway join --server --address 192.168.50.31 192.168.50.31 {token}"),
        "no address of this host",
    )?;
    a4.run("test ! -e /etc/causeway/pki/ca.key")?;
    a2.run(&format!("causeway join --server 192.168.50.31 {token}"))?;
    a2.run("systemctl stop causeway-store")?;
    // Regression: a pod's refusal advised --force, which then deleted the only current copy.
    for command in ["causeway leave", "causeway leave --force"] {
        refuses(a1, command, "nothing is changed: the store would have no majority")?;
    }
    a1.run("systemctl is-active causeway-agent; causeway node list | grep /a1")?;
    a2.run("systemctl start causeway-store")?;
    says(a1, "causeway status || true", |status| status.contains("a2 (learner) is in sync"))?;
    a1.run("echo 'backup-dir: /var/backups' >>/etc/causeway/store.yaml")?;
    // Regression: after a run that had ended among the last files, the next one waited for the store.
    let said = a1.fails("mount --bind /etc/causeway/store-admin.yaml{,}; causeway leave")?;
    ensure!(said.contains("the backups in /var/backups end here"), "{said}");
    a1.run("umount /etc/causeway/store-admin.yaml; causeway leave; test ! -e /etc/causeway/pki")?;
    has_voters(a2, &["a2"])?;
    says(a2, "causeway kvstore get k", |value| value.contains("kept"))
}

/// Regression: a taken port stopped the store for good. A run that ended before the restart was not finished by the next, which is
/// the caller's.
fn the_first_token_needs_the_peer_port(a1: &Host) -> Result<()> {
    a1.run("python3 -m http.server 2380 >/dev/null 2>&1 & echo $! >other")?;
    says(a1, "ss -Hltn sport = :2380", |sockets| !sockets.is_empty())?;
    refuses(a1, "causeway token --server", "another program listens there")?;
    a1.run(
        "kill $(cat other); while ss -Hltn sport = :2380 | grep -q .; do sleep 0.1; done
         mkdir bin; echo -e '#!/bin/sh\nkill -9 $PPID' >bin/systemctl; chmod +x bin/systemctl",
    )?;
    a1.fails("PATH=~/bin:$PATH causeway token --server").map(drop)
}

fn lose_the_first(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("causeway kvstore member move-leader a1")?;
    a2.run(&add_pod("client"))?;
    says(a2, "ip netns exec client ping -c1 -W1 10.3.1.2; true", |ping| ping.contains("1 received"))?;
    a2.run("ip netns exec client ping -q -i 0.02 -c 600 10.3.1.2 >/mnt/ping 2>&1 &")?;
    a1.lose()?;
    let lost = Instant::now();
    let start_pod = |name| {
        let host = hosts.host(name)?;
        wait_until("a pod with new labels starts", Duration::from_secs(30), || host.run(&add_pod(name)).map(drop))?;
        anyhow::Ok(lost.elapsed())
    };
    let started = std::thread::scope(|scope| {
        ["a2", "a3", "a4"].map(|name| (name, scope.spawn(move || start_pod(name)))).map(|(name, it)| (name, it.join()))
    });
    for (name, took) in started {
        let took = took.expect("it does not panic")?;
        println!("a pod with new labels on {name}: {took:.1?}");
        ensure!(took < Duration::from_secs(10), "a pod with new labels took {took:.1?} on {name}");
    }
    says(a2, "cat /mnt/ping", |ping| ping.contains("600 packets transmitted, 600 received"))?;
    says(a2, "causeway status; true", |status| status.contains("a1 does not answer") && status.contains(" leads"))?;
    says(hosts.host("a4")?, "causeway status | grep ^KVStore || true", |line| {
        line.contains("has-quorum=true: https://") && !line.contains("192.168.50.31")
    })?;
    // Regression: this replaced its list of members by one that only a client of a2 could use.
    hosts.host("a4")?.run("$(sed s/192.168.50.31/192.168.50.32/ /mnt/join); sleep 1")?;
    hosts.host("a4")?.run("head -1 /var/lib/causeway/store-members | grep 192.168.50.31")?;
    // Its files name only the lost server.
    hosts.host("a4")?.run("systemctl restart causeway-agent")?;
    says(hosts.host("a4")?, &format!("{}; true", add_pod("later")), |added| added.contains("10.3.1."))
}

fn replace(hosts: &Hosts) -> Result<()> {
    follow(hosts, "Replace a server")?;
    has_voters(hosts.host("a4")?, &["a2", "a3", "a4"])?;
    // Regression: it asked to restart the server through which the others had joined.
    says(hosts.host("a2")?, "causeway doctor || true", |found| {
        found.contains("nodes asked: 3") && !found.contains("192.168.50.31")
    })
}

fn a_survivor_goes_on_alone(hosts: &Hosts) -> Result<()> {
    hosts.host("a3")?.lose()?;
    hosts.host("a4")?.lose()?;
    follow(hosts, "After the loss of a majority")?;
    let survivor = hosts.host("a2")?;
    has_voters(survivor, &["a2"])?;
    wait_until("a pod with new labels starts", WITHIN, || survivor.run(&add_pod("last")).map(drop))
}

/// Regression: its agent had forgotten the member's address. No snapshot could be saved without a leader.
fn a_removed_server_recovers(hosts: &Hosts) -> Result<()> {
    let (a2, a3) = (hosts.host("a2")?, hosts.host("a3")?);
    a2.run("causeway kvstore set --key k --value kept; causeway kvstore member remove a3")?;
    says(a3, "cat /var/lib/causeway/store-members", |members| !members.contains("\nhttps://192.168.50.33"))?;
    hosts.host("a1")?.lose()?;
    says(a2, "causeway kvstore snapshot save /mnt/store.snapshot", |said| said.contains("that has no leader"))?;
    a2.lose()?;
    a3.run("causeway recover --snapshot /mnt/store.snapshot --wait 1m; causeway kvstore get k")?;
    says(a3, "causeway status | grep ^KVStore || true", |line| line.contains("Ok"))
}

/// Regressions: two servers each promoted other learners, which left four voters. A `leave` failed after it had stopped its host.
fn servers_join_and_leave_at_once(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    let token = a1.run("causeway token --server 2>/dev/null")?;
    at_once(hosts, &["a2", "a3", "a4"], &format!("causeway join --server 192.168.50.31 {token}"))?;
    let count_voters = "causeway kvstore member list | grep -c false$";
    says(a1, count_voters, |count| count.trim() == "3")?;
    // Each server looks for learners every second.
    ensure!(a1.run(&format!("sleep 3; {count_voters}"))?.trim() == "3", "a fourth member has got a vote");
    at_once(hosts, &["a1", "a2"], "causeway leave")?;
    let a3 = hosts.host("a3")?;
    says(a3, "causeway kvstore member list || true", |list| list.lines().count() == 2 && !list.contains(", a1, "))?;
    wait_until("the store takes a write", WITHIN, || a3.run("causeway kvstore set --key k --value v").map(drop))
}

fn a_new_token_holds_on_every_server(hosts: &Hosts) -> Result<()> {
    let token = hosts.host("a2")?.run("causeway token --renew")?;
    ["a1", "a3"].into_iter().try_for_each(|name| says(hosts.host(name)?, "causeway token", |own| own == token))
}

fn a_server_leaves_and_returns(hosts: &Hosts) -> Result<()> {
    let (a1, a3) = (hosts.host("a1")?, hosts.host("a3")?);
    let refusal = a1.fails("causeway token --revoke a3")?;
    ensure!(refusal.contains("a3 is a server, and has the key of root"), "{refusal}");
    says(a3, "causeway leave", |said| said.contains("two servers are left"))?;
    has_voters(a1, &["a1", "a2"])?;
    let token = a1.run("causeway token --server")?;
    a3.run(&format!("causeway join --server 192.168.50.31 {token}"))?;
    has_voters(a1, &["a1", "a2", "a3"])
}

fn the_last_one_goes_on(hosts: &Hosts) -> Result<()> {
    hosts.host("a1")?.lose()?;
    says(hosts.host("a2")?, "causeway doctor || true", |found| {
        found.contains("a1 does not answer") && found.contains("member remove")
    })?;
    hosts.host("a3")?.lose()?;
    hosts.host("a2")?.fails("causeway kvstore set --key greeting --value hello")?;
    says(hosts.host("a2")?, "causeway doctor || true", |found| found.contains("causeway recover"))?;
    follow(hosts, "After the loss of a majority")?;
    has_voters(hosts.host("a2")?, &["a2"])?;
    let a4 = hosts.host("a4")?;
    says(a4, &format!("{}; true", add_pod("later")), |added| added.contains("10.3.1."))?;
    // Its files name a lost server, and it has learned a list of one.
    says(a4, "tail -n +2 /var/lib/causeway/store-members | grep ^https", |urls| {
        urls.trim() == "https://192.168.50.32:2379"
    })?;
    a4.run("systemctl restart causeway-agent")?;
    says(a4, &format!("{}; true", add_pod("restarted")), |added| added.contains("10.3.1."))
}

fn follow(hosts: &Hosts, heading: &str) -> Result<()> {
    follow_page(hosts, PAGE, heading)
}

/// Types the commands of a section, on the hosts that their comments name.
fn follow_page(hosts: &Hosts, page: &str, heading: &str) -> Result<()> {
    let (_, section) = page.split_once(&format!("## {heading}\n")).context("the page has no such section")?;
    let mut token = String::new();
    for line in section.split("```\n").nth(1).context("it has no commands")?.replace("\\\n", "").lines() {
        let (command, comment) = line.split_once("# on ").with_context(|| format!("{line:?} names no host"))?;
        // All at once, as automation does it (k3s-io/k3s#4335).
        let command = format!("cd /mnt; {}", command.replace("TOKEN", &token));
        let names: Vec<_> = comment.trim_end_matches(": prints TOKEN").split(" and ").collect();
        for printed in at_once(hosts, &names, &command)? {
            if comment.ends_with("TOKEN") {
                printed.lines().last().context("no token is printed")?.clone_into(&mut token);
            }
        }
    }
    Ok(())
}

/// Returns what each host has printed.
fn at_once(hosts: &Hosts, names: &[&str], command: &str) -> Result<Vec<String>> {
    std::thread::scope(|scope| {
        let running: Vec<_> = names.iter().map(|name| scope.spawn(|| hosts.host(name)?.run(command))).collect();
        running.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
    })
}

fn add_pod(name: &str) -> String {
    format!("causeway endpoint add {name} --netns {name} --create --label app={name}")
}

fn has_voters(host: &Host, names: &[&str]) -> Result<()> {
    says(host, "causeway kvstore member list; true", |list| {
        let votes = |name| list.lines().any(|line| line.contains(&format!(", {name}, ")) && line.ends_with("false"));
        list.lines().count() == names.len() && names.iter().all(votes)
    })
}

//! The way up, back, and on to the newest defaults.

use anyhow::{Result, ensure};
use testbed::wait_until;

use super::features::Features;
use super::paths::{NOT_LISTED, SECOND_CARD, THROUGH_SECOND_CARD};
use super::scene::{Scene, Settings, is_healthy, join};
use crate::hosts::steps::{refuses, says};
use crate::hosts::{Host, WITHIN};
use crate::traffic::peer::PORT;
use crate::upgrade::probes::What;
use crate::upgrade::release::V0_2;

/// The applied policy wins over this one, and must do so under the earlier release too.
const OPEN_IN_A_FILE: &str = "echo '{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: late},
    spec: {endpointSelector: {matchLabels: {app: late}}, ingress: [{fromEntities: [all]}]}}' >/etc/causeway/manifests/web.yaml";
const CLOSE_LATE: &str =
    "causeway apply -f - <<<'{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: late},
    spec: {endpointSelector: {matchExpressions: [{key: app, operator: In, values: [late, later, last]}]}, ingress: [{}]}}'";
const SMALL_DISK: &str = "mount -t tmpfs -o size=1m disk /var/lib/causeway";
const OWN_UNIT: &str = "/etc/systemd/system/causeway-agent.service";
const HUBBLE_IN_THE_UNIT: &str =
    "sed '/^ExecStart=/i Environment=CAUSEWAY_ENABLE_HUBBLE=true' /usr/lib/systemd/system/causeway-agent.service";
/// The store's data moves to a disk of its own, and its old directory stays.
const MOVE_STORE: &str = "systemctl stop causeway-store
    mkdir -p /srv/store; mount -t tmpfs -o mode=700 disk /srv/store; cp -a /var/lib/causeway-store/. /srv/store
    sed -i 's|^data-dir:.*|data-dir: /srv/store|' /etc/causeway/store.yaml; systemctl start causeway-store";

pub(super) fn the_first_host_goes_ahead(scene: &Scene) -> Result<()> {
    scene.hosts.host("a1")?.run("causeway kvstore snapshot save before-upgrade.snapshot")?;
    if scene.release == V0_2 {
        // An empty file stops the agent, so the package must not take it for a release.
        scene.hosts.host("a1")?.run("touch /var/lib/causeway/defaults-of")?;
    } else {
        // As after a way back to 0.2.0, and an upgrade from there.
        scene.hosts.host("a1")?.run("echo 0.2.0 >/var/lib/causeway/defaults-of")?;
    }
    scene.upgrade("a1")?;
    scene.probes.expect_no_fault("the upgrade of a1")
}

/// A policy was "created", and the pods of the other host stayed open.
pub(super) fn hosts_that_are_behind_are_named(scene: &Scene) -> Result<()> {
    let a1 = scene.hosts.host("a1")?;
    let applied = a1.run(CLOSE_LATE)?;
    ensure!(applied.contains("may not hold on a2") && applied.contains("no file replaces"), "{applied}");
    for command in ["causeway status", "causeway doctor"] {
        says(a1, command, |printed| printed.contains("0.3.0 or older on a2") && printed.contains("may not hold"))?;
    }
    scene.probes.expect_no_fault("the time with two releases")
}

pub(super) fn the_others_follow_and_no_setting_changes(scene: &Scene) -> Result<()> {
    for name in &scene.members[1..] {
        scene.upgrade(name)?;
        scene.probes.expect_no_fault(&format!("the upgrade of {name}"))?;
    }
    for (name, before) in &scene.settings {
        let now = Settings::read(scene.hosts.host(name)?)?;
        let changed: Vec<_> = before.options.iter().filter(|(key, then)| now.options.get(*key) != Some(then)).collect();
        ensure!(changed.is_empty(), "on {name}, these options have changed: {changed:?}");
        ensure!(now.lines == before.lines, "on {name}, files had\n{}\nand have\n{}", before.lines, now.lines);
        let moved: Vec<_> = before.addresses.symmetric_difference(&now.addresses).collect();
        ensure!(moved.is_empty(), "{name} answers at these addresses only before or only after: {moved:?}");
        ensure!(now.options["defaults-of"] == scene.release.version, "{name}: {}", now.options["defaults-of"]);
    }
    says(scene.hosts.host("a1")?, "causeway status", |printed| !printed.contains("nodes/behind"))
}

pub(super) fn a_host_that_joins_has_the_clusters_defaults(scene: &Scene) -> Result<()> {
    let a4 = scene.hosts.host("a4")?;
    a4.run("apt-get install --yes /mnt/new.deb")?;
    scene.features.configure(scene.release, a4)?;
    join(&scene.hosts, "a4", "")?;
    let expected = format!("The defaults here are those of {}.", scene.release.version);
    says(a4, "causeway defaults", |printed| printed.contains(&expected) && printed.contains("a1, a2, "))?;
    scene.probes.expect_no_fault("the join of a4")
}

/// The host that had joined did not start, because of options that 0.2.0 lacks.
pub(super) fn all_go_back(scene: &Scene) -> Result<()> {
    let backwards: Vec<&str> = scene.members.iter().copied().chain(["a4"]).rev().collect();
    let is_0_2 = scene.release == V0_2;
    scene.hosts.host("a1")?.run(OPEN_IN_A_FILE)?;
    says(scene.hosts.host("a1")?, "causeway status --brief || true", |printed| printed.trim() != "OK")?;
    let command = format!("causeway prepare-downgrade {}", scene.release.version);
    if is_0_2 {
        // It gives the store options that 0.2.0 refuses.
        scene.hosts.host("b1")?.run("causeway token --server")?;
        scene.hosts.host("b1")?.run(MOVE_STORE)?;
        scene.is_ready("b1")?;
        scene.hosts.host("a1")?.run("echo 'backup-dir: /var/backups/causeway' >>/etc/causeway/store.yaml")?;
        refusals_change_nothing(scene.hosts.host("a4")?, &command)?;
    }
    // The package keeps the applied policies of a host whose preparation was forgotten.
    let forgotten = (is_0_2 && scene.features == Features::Native).then_some("a2");
    for name in backwards.iter().filter(|name| Some(**name) != forgotten) {
        let run = |words: &str| scene.hosts.host(name)?.run(&format!("causeway prepare-downgrade {words}"));
        scene.release.prepare(scene.features == Features::Tunnel, run)?;
    }
    if is_0_2 {
        a_policy_that_the_agent_has_missed_is_kept(scene)?;
    }
    // Beta had no applied object when it was prepared.
    scene.hosts.host("b1")?.run(CLOSE_LATE)?;
    says(scene.hosts.host("b1")?, "cat /var/lib/causeway/applied.json", |copy| copy.contains("late"))?;
    scene.probes.expect_no_fault("the preparation")?;
    for name in &backwards {
        scene.downgrade(name)?;
        if *name == "a1" {
            the_applied_policy_wins(scene)?;
        }
        scene.is_ready(name)?;
        scene.probes.expect_only(&format!("the way back of {name}"), |fault| is_0_2 && fault.is_announced_for_0_2())?;
        scene.probes.expect_no_fault(&format!("the time after the way back of {name}"))?;
    }
    let is_closed = |pod| scene.peers.get("client").gets_no_answer(scene.peers.get(pod).at(false, PORT));
    ["late", "later", "last"].into_iter().try_for_each(is_closed)
}

/// The package's script reads the store. The link led to a copy without that policy, and its pods stayed open.
fn a_policy_that_the_agent_has_missed_is_kept(scene: &Scene) -> Result<()> {
    let a4 = scene.hosts.host("a4")?;
    a4.run("systemctl stop causeway-agent")?;
    scene
        .hosts
        .host("a1")?
        .run(&CLOSE_LATE.replace("name: late", "name: missed").replace("[late, later, last]", "[missed]"))?;
    a4.run("causeway prepare-downgrade --next-package=0.2.0; grep -R missed /etc/causeway/manifests")?;
    // Nothing tells a second run whether the first has reached the agent.
    refuses(a4, "causeway prepare-downgrade 0.2.0 --force --wait 1s", "has not started")?;
    a4.run("systemctl start causeway-agent")?;
    scene.is_ready("a4")
}

fn refusals_change_nothing(host: &Host, command: &str) -> Result<()> {
    let before = Settings::read(host)?.lines;
    refuses(host, command, "Hubble records no flows")?;
    let on_a_full_disk = format!("unshare --mount sh -ec '{SMALL_DISK}; {command} --force'");
    refuses(host, &on_a_full_disk, "the disk of /var/lib/causeway is full")?;
    // The files have it too, but to turn it off there would not end it.
    host.run(&format!("{HUBBLE_IN_THE_UNIT} >{OWN_UNIT}; systemctl restart causeway-agent"))?;
    is_healthy(host)?;
    refuses(host, &format!("{command} --force"), "runs with enable-hubble from $CAUSEWAY_ENABLE_HUBBLE")?;
    host.run(&format!("rm {OWN_UNIT}; systemctl restart causeway-agent"))?;
    is_healthy(host)?;
    ensure!(Settings::read(host)?.lines == before, "a refusal has changed files");
    Ok(())
}

/// 0.2.0 reports the file that loses, as the preparation has said.
fn the_applied_policy_wins(scene: &Scene) -> Result<()> {
    let a1 = scene.hosts.host("a1")?;
    if scene.release == V0_2 {
        says(a1, "causeway status || true", |printed| printed.contains("web.yaml"))?;
    } else {
        scene.is_ready("a1")?;
    }
    scene.peers.get("client").gets_no_answer(scene.peers.get("late").at(false, PORT))?;
    a1.run("rm /etc/causeway/manifests/web.yaml").map(drop)
}

/// The changes that the command lists are the only ones, and open connections keep their ways.
pub(super) fn the_option_moves_them_on(scene: &Scene) -> Result<()> {
    for name in &scene.members {
        scene.upgrade(name)?;
    }
    for name in &scene.members {
        let host = scene.hosts.host(name)?;
        let has_notice = || anyhow::Ok(host.run("causeway status")?.contains("prepared for an older release"));
        if scene.release == V0_2 && ["a1", "b1"].contains(name) {
            ensure!(has_notice()?, "{name} does not say that options of its store are off");
            says(host, "causeway doctor || true", |printed| printed.contains("prepare-downgrade --undo    #"))?;
        }
        host.run("causeway prepare-downgrade --undo")?;
        scene.is_ready(name)?;
        ensure!(!has_notice()?, "{name} still says that it is prepared");
    }
    if scene.release == V0_2 {
        scene.hosts.host("a1")?.run("grep ^backup-dir /etc/causeway/store.yaml")?;
        scene.hosts.host("b1")?.run("grep ^listen-peer-urls /etc/causeway/store.yaml")?;
    }
    scene.probes.expect_no_fault("the second upgrade")?;
    // What has kept it in force under 0.2.0 must not do so now.
    scene.hosts.host("a1")?.run("causeway delete cnp late")?;
    let late = scene.peers.get("late").at(false, PORT);
    wait_until("the deleted policy is gone", WITHIN, || scene.peers.get("client").gets_an_answer(late))?;
    let listed = scene.hosts.host("a1")?.run("causeway defaults")?;
    let is_0_2 = scene.release == V0_2;
    ensure!(listed.contains("every address of a node") == is_0_2, "{listed}");
    for name in &scene.members {
        let host = scene.hosts.host(name)?;
        host.run("echo 'defaults-of: 0.4.0' >>/etc/causeway/cluster.yaml; systemctl restart causeway-agent")?;
        is_healthy(host)?;
    }
    let masquerades = scene.features == Features::Tunnel;
    scene.probes.expect_only("the change of defaults", |fault| {
        let is_listed = match fault.what {
            What::Passed => fault.path == SECOND_CARD,
            What::NewConnection => fault.path == NOT_LISTED,
            What::Source => masquerades && fault.path == THROUGH_SECOND_CARD,
            What::OpenConnection | What::Datagram => false,
        };
        is_0_2 && is_listed
    })?;
    let second_card = "192.168.9.31:30080".parse()?;
    wait_until("the second card has the node port", WITHIN, || scene.peers.get("out").connect(second_card))?;
    Ok(())
}

//! The way up, back, and on to the newest defaults.

use anyhow::{Result, ensure};
use testbed::wait_until;

use super::V0_2;
use super::probes::{Fault, Kind, What};
use super::scene::{Features, MEMBERS, NOT_LISTED, SECOND_CARD, Scene, Settings, is_healthy, join};
use crate::hosts::WITHIN;
use crate::hosts::steps::{refuses, says};
use crate::traffic::peer::PORT;

const CLOSE_LATE: &str =
    "causeway apply -f - <<<'{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: late},
    spec: {endpointSelector: {matchLabels: {app: stranger}}, ingress: [{}]}}'";

pub(super) fn the_first_host_goes_ahead(scene: &Scene) -> Result<()> {
    scene.hosts.host("a1")?.run("causeway kvstore snapshot save before-upgrade.snapshot")?;
    scene.upgrade("a1")?;
    scene.probes.expect_no_fault("the upgrade of a1")
}

/// A policy was "created", and the pods of the other host stayed open.
pub(super) fn hosts_that_are_behind_are_named(scene: &Scene) -> Result<()> {
    let a1 = scene.hosts.host("a1")?;
    let applied = a1.run(CLOSE_LATE)?;
    ensure!(applied.contains("may not hold on a2"), "{applied}");
    for command in ["causeway status", "causeway doctor"] {
        says(a1, command, |printed| printed.contains("0.3.0 or older on a2") && printed.contains("may not hold"))?;
    }
    scene.probes.expect_no_fault("the time with two releases")
}

pub(super) fn the_others_follow_and_no_setting_changes(scene: &Scene) -> Result<()> {
    for name in &MEMBERS[1..] {
        scene.upgrade(name)?;
        scene.probes.expect_no_fault(&format!("the upgrade of {name}"))?;
    }
    for (name, before) in &scene.settings {
        let now = Settings::read(scene.hosts.host(name)?)?;
        let changed: Vec<_> = before.options.iter().filter(|(key, then)| now.options.get(*key) != Some(then)).collect();
        ensure!(changed.is_empty(), "on {name}, these options have changed: {changed:?}");
        ensure!(now.lines == before.lines, "on {name}, files had\n{}\nand have\n{}", before.lines, now.lines);
        ensure!(now.options["defaults-of"] == scene.release.version, "{name}: {}", now.options["defaults-of"]);
    }
    says(scene.hosts.host("a1")?, "causeway status", |printed| !printed.contains("nodes/behind"))
}

pub(super) fn a_host_that_joins_has_the_clusters_defaults(scene: &Scene) -> Result<()> {
    let a3 = scene.hosts.host("a3")?;
    a3.run("apt-get install --yes /mnt/new.deb")?;
    scene.features.configure(a3)?;
    join(&scene.hosts, "a3")?;
    let expected = format!("The defaults here are those of {}.", scene.release.version);
    says(a3, "causeway defaults", |printed| printed.contains(&expected) && printed.contains("a1, a2, a3"))?;
    scene.probes.expect_no_fault("the join of a3")
}

/// The host that had joined did not start, because of options that 0.2.0 lacks.
pub(super) fn all_go_back(scene: &mut Scene) -> Result<()> {
    let (backwards, is_0_2) = (["b1", "a3", "a2", "a1"], scene.release == V0_2);
    let command = format!("causeway prepare-downgrade {}", scene.release.version);
    if is_0_2 {
        // It gives the store options that 0.2.0 refuses.
        scene.hosts.host("b1")?.run("causeway token --server")?;
        let before = Settings::read(scene.hosts.host("a3")?)?.lines;
        refuses(scene.hosts.host("a3")?, &command, "Hubble records no flows")?;
        ensure!(Settings::read(scene.hosts.host("a3")?)?.lines == before, "a refusal has changed files");
    }
    for name in backwards {
        let said = scene.hosts.host(name)?.run(&format!("{command} {}", if is_0_2 { "--force" } else { "" }))?;
        ensure!(said.contains(if is_0_2 { "may be reset" } else { "Nothing is lost" }), "{said}");
    }
    scene.probes.expect_no_fault("the preparation")?;
    for name in backwards {
        scene.downgrade(name)?;
        let mut faults = scene.probes.faults()?;
        faults
            .retain(|fault| !is_0_2 || !matches!(fault.what, What::OpenConnection(Kind::Translated) | What::Datagram));
        ensure!(faults.is_empty(), "no command has announced this for {name}: {faults:#?}");
    }
    scene.probes.expect_no_fault("the time after the way back")?;
    let stranger = scene.peers.get("stranger").at(false, PORT);
    scene.peers.get("client").gets_no_answer(stranger)
}

/// The changes that the command lists are the only ones, and open connections keep their ways.
pub(super) fn the_option_moves_them_on(scene: &mut Scene) -> Result<()> {
    for name in MEMBERS {
        scene.upgrade(name)?;
    }
    scene.probes.expect_no_fault("the second upgrade")?;
    let listed = scene.hosts.host("a1")?.run("causeway defaults")?;
    let is_0_2 = scene.release == V0_2;
    ensure!(listed.contains("every address of a node") == is_0_2, "{listed}");
    for name in MEMBERS {
        let host = scene.hosts.host(name)?;
        host.run("echo 'defaults-of: 0.4.0' >>/etc/causeway/cluster.yaml; systemctl restart causeway-agent")?;
        is_healthy(host)?;
    }
    let masquerades = scene.features == Features::Tunnel;
    let is_listed = |fault: &Fault| match fault.what {
        What::Passed => fault.path == SECOND_CARD,
        What::NewConnection => {
            fault.path == NOT_LISTED || (masquerades && fault.path.contains("through a second card"))
        }
        _ => false,
    };
    let mut faults = scene.probes.faults()?;
    faults.retain(|fault| !is_0_2 || !is_listed(fault));
    ensure!(faults.is_empty(), "the command has not listed this: {faults:#?}");
    let second_card = "192.168.9.31:30080".parse()?;
    wait_until("the second card has the node port", WITHIN, || scene.peers.get("out").connect(second_card))?;
    Ok(())
}

//! Tests Hubble with real packets in two meshed clusters: what is recorded, and what the relay and the commands make of it.

mod flows;
mod history;
mod outputs;
mod policies;
mod relay;
mod scene;
mod stock;

use anyhow::{Context, Result};

use self::scene::Scene;

type Check = (&'static str, fn(&mut Scene) -> Result<()>);

#[test]
fn every_kind_of_event_becomes_a_flow_with_names() {
    check(&[
        ("connections", flows::connections),
        ("translations", flows::translations),
        ("verdicts", flows::verdicts),
        ("DNS", flows::dns),
        ("policies from flows", policies::simulated_and_suggested),
        ("the kernel's time", flows::time),
        ("a pod that has gone", flows::departed_pod),
        ("a slow reader", history::losses_are_exact),
        ("remembered drops", history::drops_outlive_ring_and_agent),
        ("exporters and metrics", outputs::follow_their_files),
    ]);
}

#[test]
fn the_relay_shows_both_clusters_and_names_what_is_missing() {
    check(&[
        ("one stream", relay::merges_by_time),
        ("who may read", relay::needs_the_owners_consent),
        ("a node that hangs", relay::names_a_silent_node),
        ("new certificates", relay::follows_certificates),
        ("a lost cluster", relay::names_a_lost_cluster),
    ]);
}

#[test]
#[ignore = "needs --long: Cilium's hubble and hubble-relay take minutes to build"]
fn ciliums_command_and_relay_read_the_same_as_ours() {
    check(&[
        ("verdicts", flows::verdicts),
        ("connections", flows::connections),
        ("translations", flows::translations),
        ("DNS", flows::dns),
        ("the command", stock::command_prints_the_same),
        ("the relay", stock::relay_reads_both_clusters),
    ]);
}

fn check(checks: &[Check]) {
    let Some(_machine) = crate::lock_machine("hubble") else { return };
    let mut scene = Scene::start().expect("the mesh comes up");
    let failures = checks.iter().filter_map(|(name, check)| check(&mut scene).context(*name).err());
    let failures: Vec<String> = failures.map(|error| format!("{error:#}")).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

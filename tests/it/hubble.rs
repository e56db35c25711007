//! Tests Hubble with real packets in two meshed clusters: what is recorded, and what the relay and the commands make of it.

mod flows;
mod history;
mod outputs;
mod policies;
mod relay;
mod scene;
mod stock;

use self::scene::Scene;
use crate::steps::Steps;

#[test]
fn every_kind_of_event_becomes_a_flow_with_names() {
    Steps::on(Scene::start)
        .step_mut("connections", flows::connections)
        .step_mut("translations", flows::translations)
        .step_mut("verdicts", flows::verdicts)
        .step_mut("DNS", flows::dns)
        .step_mut("policies from flows", policies::simulated_and_suggested)
        .step_mut("the kernel's time", flows::time)
        .step_mut("a pod that has gone", flows::departed_pod)
        .step_mut("a slow reader", history::losses_are_exact)
        .step_mut("remembered drops", history::drops_outlive_ring_and_agent)
        .step_mut("exporters and metrics", outputs::follow_their_files)
        .run();
}

#[test]
fn the_relay_shows_both_clusters_and_names_what_is_missing() {
    Steps::on(Scene::start)
        .step_mut("one stream", relay::merges_by_time)
        .step_mut("who may read", relay::needs_the_owners_consent)
        .step_mut("a node that hangs", relay::names_a_silent_node)
        .step_mut("new certificates", relay::follows_certificates)
        .step_mut("a lost cluster", relay::names_a_lost_cluster)
        .run();
}

#[test]
#[ignore = "needs --long: Cilium's hubble and hubble-relay take minutes to build"]
fn ciliums_command_and_relay_read_the_same_as_ours() {
    Steps::on(Scene::start)
        .stage_mut("verdicts", flows::verdicts)
        .stage_mut("connections", flows::connections)
        .stage_mut("translations", flows::translations)
        .stage_mut("DNS", flows::dns)
        .step_mut("the command", stock::command_prints_the_same)
        .step_mut("the relay", stock::relay_reads_both_clusters)
        .run();
}

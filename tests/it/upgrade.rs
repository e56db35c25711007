//! Upgrades two meshed clusters of plain hosts from the packages of real releases, under traffic, and takes them back.
//!
//! The commands are those of docs/upgrade.md.

mod probes;
mod scene;
mod stages;

use self::scene::{Features, Release, Scene};
use crate::steps::Steps;

const V0_2: Release = Release { commit: "4dcf82e", version: "0.2.0" };
const V0_3: Release = Release { commit: "1741278b", version: "0.3.0" };

fn there_and_back(release: Release, features: Features) {
    Steps::on(|| Scene::start(release, features))
        .explained_by(Scene::print_logs)
        .stage("the first host", stages::the_first_host_goes_ahead)
        .stage("mixed", stages::hosts_that_are_behind_are_named)
        .stage("the others", stages::the_others_follow_and_no_setting_changes)
        .stage("a new host", stages::a_host_that_joins_has_the_clusters_defaults)
        .stage_mut("back", stages::all_go_back)
        .stage_mut("on", stages::the_option_moves_them_on)
        .run();
}

#[test]
#[ignore = "needs --long: it builds release 0.2.0"]
fn from_0_2_with_the_tunnel() {
    there_and_back(V0_2, Features::Tunnel);
}

#[test]
#[ignore = "needs --long: it builds release 0.2.0"]
fn from_0_2_with_native_routing() {
    there_and_back(V0_2, Features::Native);
}

#[test]
#[ignore = "needs --long: it builds release 0.3.0"]
fn from_0_3_with_the_tunnel() {
    there_and_back(V0_3, Features::Tunnel);
}

#[test]
#[ignore = "needs --long: it builds release 0.3.0"]
fn from_0_3_with_native_routing() {
    there_and_back(V0_3, Features::Native);
}

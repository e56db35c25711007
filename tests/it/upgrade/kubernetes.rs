//! Real Kubernetes nodes with the charts, by the commands of docs/install-kubernetes.md and docs/upgrade.md.

mod argo;
mod paths;
mod scene;
mod stages;

use self::scene::Scene;
use super::release::{Release, V0_2, V0_3};
use crate::steps::Steps;

fn there_and_back(release: Release, encrypts: bool) {
    Steps::on(|| Scene::start(release, encrypts))
        .explained_by(Scene::print_logs)
        .stage("the first node", stages::the_first_node_goes_ahead)
        .stage("the others", stages::the_others_follow_and_no_setting_changes)
        .stage("back", stages::both_go_back)
        .stage("as Argo CD does", stages::a_rendering_upgrades_too)
        .stage("on", stages::the_value_moves_a_cluster_on)
        .stage("uninstall and install", stages::a_new_release_takes_over)
        .run();
}

#[test]
#[ignore = "needs --long: it builds release 0.2.0, and starts real nodes"]
fn from_0_2() {
    there_and_back(V0_2, false);
}

#[test]
#[ignore = "needs --long: it builds release 0.3.0, and starts real nodes"]
fn from_0_3() {
    there_and_back(V0_3, false);
}

#[test]
#[ignore = "needs --long: it builds release 0.3.0, and starts real nodes"]
fn from_0_3_with_wireguard() {
    there_and_back(V0_3, true);
}

//! Plain hosts with the packages, by the commands of docs/upgrade.md.

mod features;
mod paths;
mod scene;
mod stages;

pub(crate) use self::features::Features;
pub(crate) use self::scene::{Scene, join, start_hosts};
use super::release::{Release, V0_2, V0_3};
use crate::hosts::steps::print_logs;
use crate::steps::Steps;

fn there_and_back(release: Release, features: Features) {
    Steps::on(|| Scene::start(release, features))
        .explained_by(|scene| print_logs(&scene.hosts))
        .stage("the first host", stages::the_first_host_goes_ahead)
        .stage("mixed", stages::hosts_that_are_behind_are_named)
        .stage("the others", stages::the_others_follow_and_no_setting_changes)
        .stage("a new host", stages::a_host_that_joins_has_the_clusters_defaults)
        .stage("back", stages::all_go_back)
        .stage("on", stages::the_option_moves_them_on)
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

/// Regression: it joined, and sent in the clear even after its upgrade.
#[test]
#[ignore = "needs --long: it builds release 0.2.0"]
fn a_host_of_0_2_cannot_join_a_cluster_that_encrypts() {
    let Some(_machine) = crate::lock_machine("upgrade") else { return };
    let hosts = start_hosts().unwrap();
    std::fs::copy(V0_2.package().unwrap(), hosts.folder().join("old.deb")).unwrap();
    let (server, newcomer) = (hosts.host("a1").unwrap(), hosts.host("a2").unwrap());
    server.run("dpkg --install /mnt/new.deb; causeway up --cluster-name alpha --enable-wireguard").unwrap();
    newcomer.run("dpkg --install /mnt/old.deb").unwrap();
    let refusal = format!("{:#}", join(&hosts, "a2", "").unwrap_err());
    assert!(refusal.contains("the cluster encrypts"), "{refusal}");

    newcomer.run("apt-get install --yes /mnt/new.deb").unwrap();
    join(&hosts, "a2", "").unwrap();
    newcomer.run("grep '^enable-wireguard: true' /etc/causeway/cluster.yaml").unwrap();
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

//! The way up and back by Helm, up again by a rendering, on to the newest defaults, and through a new installation.

use anyhow::{Result, ensure};
use testbed::kubernetes::{CHART, Cluster, SETTLE};
use testbed::wait_until;

use super::argo::Rendering;
use super::scene::{Scene, Settings, replace_agent, restart_agent, roll_out, save};
use crate::upgrade::probes::What;
use crate::upgrade::release::V0_2;

/// By these options the chart names the API server and the store. That of 0.2.0 has named the same ones by variables and files.
const WIRING: [&str; 2] = ["k8s-api-server-urls", "k8s-files"];
const PLACER: &str = "deployment.apps/causeway-store-placer\n";
/// It has taken the place of a Job.
const ISSUER: &str = "deployment.apps/causeway-certificates\n";

fn upgrade(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&format!("apply --server-side --force-conflicts -f {CHART}/crds"))?;
    cluster.api.helm(&["upgrade", "causeway", CHART, "--reset-then-reuse-values"]).map(drop)
}

pub(super) fn the_first_node_goes_ahead(scene: &Scene) -> Result<()> {
    let east = &scene.stage().east;
    upgrade(east)?;
    replace_agent(east, 0)?;
    east.kubectl("-n kube-system rollout status deployments --timeout=5m")?;
    scene.probes.expect_no_fault("the upgrade of east-1")?;
    wait_until("the status names the other node", SETTLE, || {
        let status = east.nodes[0].causeway("status")?;
        ensure!(status.contains("0.3.0 or older on east-2"), "{status}");
        Ok(())
    })?;
    restart_agent(east, 1)?;
    scene.try_new_pods("mixed")?;
    scene.probes.expect_no_fault("the time with two releases")
}

pub(super) fn the_others_follow_and_no_setting_changes(scene: &Scene) -> Result<()> {
    roll_out(&scene.stage().east)?;
    scene.probes.expect_no_fault("the upgrade of east-2")?;
    upgrade(&scene.stage().west)?;
    roll_out(&scene.stage().west)?;
    scene.probes.expect_no_fault("the upgrade of west")?;
    scene.stage().clusters().into_iter().try_for_each(|cluster| has_its_settings(scene, cluster))?;
    scene.try_new_pods("upgraded")
}

fn has_its_settings(scene: &Scene, cluster: &Cluster) -> Result<()> {
    let name = &cluster.plan.name;
    let (before, now) = (&scene.settings[name], Settings::read(cluster)?);
    let settings = before.options.iter().filter(|(key, _)| scene.release != V0_2 || !WIRING.contains(&key.as_str()));
    let changed: Vec<_> = settings.filter(|(key, then)| now.options.get(*key) != Some(then)).collect();
    ensure!(changed.is_empty(), "in {name}, these options have changed: {changed:?}");
    ensure!(now.options["defaults-of"] == scene.release.version, "{name}: {}", now.options["defaults-of"]);
    // The chart of 0.2.0 has itself chosen the store's node.
    let has = if scene.release == V0_2 { now.workloads.replace(PLACER, "") } else { now.workloads };
    let has = has.replace(ISSUER, "");
    ensure!(has == before.workloads, "{name} had\n{}and has\n{has}", before.workloads);
    ensure!(!now.authorities.is_empty() && now.authorities == before.authorities, "{name} has other authorities");
    scene.causeway(cluster, "status --wait").map(drop)
}

pub(super) fn both_go_back(scene: &Scene) -> Result<()> {
    let is_0_2 = scene.release == V0_2;
    for cluster in scene.stage().clusters() {
        let name = &cluster.plan.name;
        let encrypts = scene.settings[name].options.get("enable-wireguard").is_some_and(|it| it == "true");
        let said =
            scene.release.prepare(encrypts, |words| scene.causeway(cluster, &format!("prepare-downgrade {words}")))?;
        roll_out(cluster)?;
        scene.probes.expect_no_fault(&format!("the preparation of {name}"))?;
        if name == "east" {
            cluster.api.helm(&crate::chart::last_step(&said, &scene.release.chart())?)?;
        } else {
            // Nothing has changed since that revision, so the manual allows this too.
            cluster.api.helm(&["rollback", "causeway", &scene.settings[name].revision])?;
        }
        roll_out(cluster)?;
        scene.probes.expect_only(&format!("the way back of {name}"), |fault| is_0_2 && fault.is_announced_for_0_2())?;
        scene.probes.expect_no_fault(&format!("the time after the way back of {name}"))?;
        ensure!(Settings::read(cluster)?.options == scene.settings[name].options, "{name} has other options");
    }
    scene.try_new_pods("back")
}

/// West has its certificates from a Job, as the manual demands for Argo CD.
pub(super) fn a_rendering_upgrades_too(scene: &Scene) -> Result<()> {
    let west = &scene.stage().west;
    let render = || Rendering::of_today(west, &format!("defaultsOf={}", scene.release.version));
    let rendering = render()?;
    ensure!(rendering == render()?, "each sync would change something");
    rendering.sync(west, &Rendering::installed(west)?)?;
    roll_out(west)?;
    scene.probes.expect_no_fault("the sync of west")?;
    has_its_settings(scene, west)
}

/// East has its certificates and its store from the chart, so it has most to change.
pub(super) fn the_value_moves_a_cluster_on(scene: &Scene) -> Result<()> {
    let east = &scene.stage().east;
    scene.causeway(east, "upgrade --set store.nodeName=")?;
    roll_out(east)?;
    scene.probes.expect_no_fault("the second upgrade of east")?;
    let listed = scene.causeway(east, "defaults")?;
    ensure!(listed.contains("store.tls.method"), "{listed}");
    let envoy = "envoy.image.override=localhost/envoy:1";
    scene.causeway(east, &format!("upgrade --set defaultsOf={},{envoy}", env!("CARGO_PKG_VERSION")))?;
    roll_out(east)?;
    scene.causeway(east, "status --wait")?;
    let masquerades_to_nodes = scene.release == V0_2 && listed.contains("masquerade");
    scene.probes.expect_only("the change of defaults", |fault| is_masqueraded(fault, masquerades_to_nodes))?;
    ensure!(Settings::read(east)?.authorities == scene.settings["east"].authorities, "east has other authorities");
    scene.try_new_pods("on")
}

fn is_masqueraded(fault: &crate::upgrade::probes::Fault, is_listed: bool) -> bool {
    is_listed && fault.what == What::Source && fault.path == "east: another node"
}

/// As the controller of k3s does after a failed upgrade.
pub(super) fn a_new_release_takes_over(scene: &Scene) -> Result<()> {
    let east = &scene.stage().east;
    let values = east.api.helm(&["get", "values", "causeway", "-o", "yaml"])?;
    east.api.helm(&["uninstall", "causeway"])?;
    east.api.helm(&["install", "causeway", CHART, "--values", &save(east, &values)?])?;
    roll_out(east)?;
    scene.causeway(east, "status --wait")?;
    scene.try_new_pods("again")?;
    scene.probes.expect_only("the new installation", |fault| is_masqueraded(fault, scene.release == V0_2))
}

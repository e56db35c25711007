//! Upgrades from the charts of releases, which are among their fixtures.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::{Administrator, CHART};

use super::certificates::chart_of;
use super::{APPS, CORE, Cluster};
use crate::chart::MESH;

/// With `--reuse-values`, Helm takes the defaults of the old chart in place of today's.
pub(super) fn an_upgrade_keeps_options_and_authorities(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let values = format!("{MESH},store.address={}", cluster.mesh.cluster("east")?.nodes[0].ipv4);
    let data = |name: &str| anyhow::Ok(api.get(&format!("{CORE}/{name}"))?["data"].take());
    for chart in crate::released::charts() {
        for way in ["--reuse-values", "--reset-then-reuse-values"] {
            api.helm(&["uninstall", "causeway", "--no-hooks"])?;
            api.helm(&["install", "causeway", &chart.to_string_lossy(), "--set", &values])?;
            let kept = || anyhow::Ok([data("secrets/cilium-ca")?, data("secrets/causeway-store-ca")?]);
            let authorities = kept()?;
            let options = data("configmaps/causeway-config")?;
            let before = workloads(cluster)?;
            let notes =
                api.helm(&["upgrade", "causeway", CHART, way]).with_context(|| format!("{} {way}", chart.display()))?;
            ensure!(notes.contains("It has the defaults of") && !notes.contains("until you delete them"), "{notes}");
            ensure!(kept()? == authorities, "{way}: running pods and other clusters would refuse the new pods");
            let now = data("configmaps/causeway-config")?;
            let options = options.as_object().context("the release's chart sets options")?;
            let changed: Vec<(&String, &Value)> = options.iter().filter(|(name, then)| now[name] != **then).collect();
            ensure!(changed.is_empty(), "{way}: these options have changed: {changed:?}, in {now}");
            ensure!(workloads(cluster)? == before, "{way}: {before:?} have become {:?}", workloads(cluster)?);
            let release = if options.contains_key("enable-hubble") { "0.3.0" } else { "0.2.0" };
            ensure!(
                now["defaults-of"] == release && now["enable-hubble"] == json!(options.get("enable-hubble")),
                "{now}"
            );
            let agents = api.get(&format!("{APPS}/daemonsets/causeway"))?;
            let image = agents["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
            ensure!(image.ends_with(env!("CARGO_PKG_VERSION")), "{way}: agents would run {image}");
        }
    }
    Ok(())
}

/// Regression: pods of 0.2.0 got a client file that they refuse, so they could not restart until they were replaced.
pub(super) fn pods_of_0_2_can_read_their_files_after_an_upgrade(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let mirror = "clustermesh.apiserver.kvstoremesh.enabled=true,clustermesh.config.enabled=true";
    let west = "clustermesh.config.clusters[0].name=west,clustermesh.config.clusters[0].address=192.0.2.9";
    api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    api.helm(&["install", "causeway", &chart_of("4dcf82e")?, "--set", &format!("{MESH},{mirror},{west}")])?;
    let files = || {
        let text = |name: &str, key: &str| {
            let map = api.get(&format!("{CORE}/configmaps/{name}"))?;
            map["data"][key].as_str().map(str::to_owned).with_context(|| format!("{name} has no {key}"))
        };
        anyhow::Ok([text("causeway-store-client", "client.yaml")?, text("causeway-mirrored-clusters", "west")?])
    };
    let before = files()?;
    for upgrade in 1..=2 {
        api.helm(&["upgrade", "causeway", CHART, "--reset-then-reuse-values"])?;
        for (then, now) in before.iter().zip(files()?) {
            let [fields, former]: [Value; 2] = [serde_saphyr::from_str(&now)?, serde_saphyr::from_str(then)?];
            ensure!(fields == former, "after upgrade {upgrade}, 0.2.0 reads\n{now}");
            ensure!(now.contains("\n#+causeway address-file: "), "newer pods would not follow the store:\n{now}");
        }
    }
    Ok(())
}

/// The names of the DaemonSets and Deployments.
fn workloads(cluster: &Cluster) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for kind in ["daemonsets", "deployments"] {
        let list = cluster.api.get(&format!("{APPS}/{kind}"))?;
        names.extend(list["items"].as_array().into_iter().flatten().map(|item| item["metadata"]["name"].to_string()));
    }
    Ok(names)
}

/// The release remembers its defaults without the value. One command says what newer ones change, and one prepares the way back.
pub(super) fn defaults_stay_until_they_are_moved(cluster: &Cluster) -> Result<()> {
    let defaults =
        || anyhow::Ok(cluster.api.get(&format!("{CORE}/configmaps/causeway-config"))?["data"]["defaults-of"].take());
    cluster.api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    cluster.install("defaultsOf=0.2.0")?;
    cluster.install("store.members=1")?;
    ensure!(defaults()? == "0.2.0");
    let admin = Administrator::new([("east", cluster.api)])?;
    let listed = admin.causeway("defaults --context east")?;
    ensure!(listed.contains("causeway upgrade --context east -n kube-system --set"), "{listed}");
    ensure!(listed.contains("l7Proxy: Envoy runs") && !listed.contains("store.members"), "{listed}");
    admin
        .causeway("upgrade --context east --set=defaultsOf=0.4.0,encryption.enabled=true,encryption.type=wireguard")?;
    admin.is_refused("prepare-downgrade 0.2.0 --context east", &["nothing is changed"])?;
    ensure!(defaults()? == "0.4.0");
    let said = admin.causeway("prepare-downgrade 0.2.0 --context east --force")?;
    ensure!(said.contains("no longer encrypted") && defaults()? == "0.2.0", "{said}");
    let options = cluster.api.get(&format!("{CORE}/configmaps/causeway-config"))?;
    ensure!(options["data"]["enable-wireguard"].is_null(), "{options}");
    Ok(())
}

/// The store of 0.2.0 has no service account, and today's has one.
pub(super) fn the_store_can_start_after_a_rollback(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let store = || anyhow::Ok(api.get(&format!("{APPS}/deployments/causeway-store"))?["spec"]["template"].take());
    for chart in crate::released::charts() {
        api.helm(&["uninstall", "causeway", "--no-hooks"])?;
        api.helm(&["install", "causeway", &chart.to_string_lossy()])?;
        let before = store()?;
        cluster.install("store.members=1")?;
        ensure!(store()?["spec"]["serviceAccountName"] == "causeway-store");
        api.helm(&["rollback", "causeway", "1"])?;
        let now = store()?;
        ensure!(now == before, "{}: the store's pod was {before}, and is {now}", chart.display());
    }
    Ok(())
}

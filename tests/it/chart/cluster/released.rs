//! Upgrades from the charts of releases, which are among their fixtures.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::kubernetes::CHART;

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
            let (authorities, options) = (kept()?, data("configmaps/causeway-config")?);
            api.helm(&["upgrade", "causeway", CHART, way]).with_context(|| format!("{} {way}", chart.display()))?;
            ensure!(kept()? == authorities, "{way}: running pods and other clusters would refuse the new pods");
            let now = data("configmaps/causeway-config")?;
            let options = options.as_object().context("the release's chart sets options")?;
            let mut changed: Vec<(&String, &Value)> =
                options.iter().filter(|(name, then)| now[name] != **then).collect();
            // The new default is IPv4 too, wherever the old one worked.
            changed.retain(|(name, _)| *name != "underlay-protocol" || now[name] != "auto");
            ensure!(changed.is_empty(), "{way}: these options have changed: {changed:?}, in {now}");
            let agents = api.get(&format!("{APPS}/daemonsets/causeway"))?;
            let image = agents["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
            ensure!(image.ends_with(env!("CARGO_PKG_VERSION")), "{way}: agents would run {image}");
        }
    }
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

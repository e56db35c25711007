//! The last steps that `causeway prepare-downgrade` prints.

use anyhow::{Context, Result, ensure};
use testbed::kubernetes::{Administrator, CHART};

use super::certificates::{authority_of, chart_of, remove_all};
use super::{CORE, Cluster};
use crate::chart::{MESH, Objects};

/// Regression: nothing was said to be lost, and the rollback made the retired authority valid again.
pub(super) fn a_retired_authority_does_not_come_back(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let admin = Administrator::new([("east", api)])?;
    for (commit, release) in [("4dcf82e", "0.2.0"), ("1741278b", "0.3.0")] {
        let prepare = format!("prepare-downgrade {release} --context east");
        let older = chart_of(commit)?;
        remove_all(cluster)?;
        api.helm(&["install", "causeway", &older, "--set", MESH])?;
        api.helm(&["upgrade", "causeway", CHART, "--reset-then-reuse-values"])?;
        let said = admin.causeway(&format!("{prepare} --force"))?;
        ensure!(said.contains("helm rollback causeway 1 "), "{said}");

        admin.causeway("certificates rotate --context east")?;
        let said = admin.causeway("certificates rotate --finish --force --context east")?;
        ensure!(said.contains("do not roll back"), "{said}");
        let trusted = authority_of(cluster, "cilium-ca")?;
        let manifest = api.helm(&["get", "manifest", "causeway"])?;
        ensure!(manifest.contains(trusted.as_str().context("no authority")?), "a failed upgrade would roll it back");

        admin.is_refused(&prepare, &["nothing is changed"])?;
        let said = admin.causeway(&format!("{prepare} --force"))?;
        ensure!(said.contains("DO NOT ROLL BACK") && said.contains("helm upgrade causeway"), "{said}");
        api.helm(&["upgrade", "causeway", &older, "--reset-then-reuse-values", "--set=defaultsOf=null"])?;
        ensure!(
            !api.helm(&["get", "values", "causeway"])?.contains("defaultsOf: 0"),
            "it would outlast other upgrades"
        );
        for secret in ["cilium-ca", "clustermesh-apiserver-server-cert"] {
            ensure!(authority_of(cluster, secret)? == trusted, "{release}: {secret} has another authority");
        }
    }
    Ok(())
}

/// Regression: the advice was older defaults alone, with which a rendering has new authorities.
pub(super) fn without_helm_the_values_keep_the_authorities(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let given = format!("{MESH},encryption.enabled=true,encryption.type=wireguard");
    remove_all(cluster)?;
    let mut maps = Objects::of(&format!("{given},defaultsOf=0.4.0")).0;
    maps.retain(|object| object["kind"] == "ConfigMap");
    cluster.apply(&maps)?;
    let admin = Administrator::new([("east", api)])?;
    for release in ["0.2.0", "0.3.0"] {
        let said = admin.causeway(&format!("prepare-downgrade {release} --context east --force"))?;
        let values: Vec<&str> = said.lines().filter_map(|line| line.strip_prefix("  --set ")).collect();
        let objects = Objects::of(&format!("{given},{}", values.join(",")));
        ensure!(*objects.option("defaults-of") == release, "{said}");
        ensure!(objects.0.iter().all(|object| object["data"]["ca.crt"].is_null()), "it has an authority: {said}");
        let is_encrypted = *objects.option("enable-wireguard") == "true";
        ensure!(is_encrypted == (release == "0.3.0") && is_encrypted != said.contains("no longer encrypted"), "{said}");
    }
    for map in &maps {
        api.delete(&format!("{CORE}/configmaps/{}", map["metadata"]["name"].as_str().context("no name")?))?;
    }
    cluster.install("store.members=1")
}

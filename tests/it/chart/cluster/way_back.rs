//! The last steps that `causeway prepare-downgrade` prints.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::{Administrator, CHART};

use super::certificates::{authority_of, chart_of, remove_all};
use super::{APPS, CORE, Cluster, NODES};
use crate::chart::{MESH, Objects, last_step};

const RELEASES: [(&str, &str); 2] = [("4dcf82e", "0.2.0"), ("1741278b", "0.3.0")];
const MESH_METRICS: &str = "clustermesh.apiserver.metrics.enabled=true";

/// Regression: nothing was said to be lost, and the rollback made the retired authority valid again.
pub(super) fn a_retired_authority_does_not_come_back(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let admin = Administrator::new([("east", api)])?;
    for (commit, release) in RELEASES {
        let prepare = format!("prepare-downgrade {release} --context east");
        let older = chart_of(commit)?;
        remove_all(cluster)?;
        api.helm(&["install", "causeway", &older, "--set", MESH])?;
        api.helm(&["upgrade", "causeway", CHART, "--reset-then-reuse-values", "--set", MESH_METRICS])?;
        admin.causeway("certificates rotate --context east")?;
        let said = admin.causeway("certificates rotate --finish --force --context east")?;
        ensure!(said.contains("do not roll back"), "{said}");
        let trusted = authority_of(cluster, "cilium-ca")?;
        let manifest = api.helm(&["get", "manifest", "causeway"])?;
        ensure!(manifest.contains(trusted.as_str().context("no authority")?), "a failed upgrade would roll it back");

        admin.is_refused(&prepare, &["nothing is changed"])?;
        let said = admin.causeway(&format!("{prepare} --force"))?;
        ensure!(said.contains("Do not roll back") && said.contains("helm upgrade causeway"), "{said}");
        api.helm(&last_step(&said, &older)?)?;
        ensure!(
            !api.helm(&["get", "values", "causeway"])?.contains("defaultsOf: 0"),
            "it would outlast other upgrades"
        );
        let options = api.get(&format!("{CORE}/configmaps/causeway-config"))?;
        ensure!(options["data"]["proxy-prometheus-port"] != "9964", "{release}: Envoy takes the port of kvstoremesh");
        for secret in ["cilium-ca", "clustermesh-apiserver-server-cert"] {
            ensure!(authority_of(cluster, secret)? == trusted, "{release}: {secret} has another authority");
        }
    }
    Ok(())
}

/// Regression: node ports opened without a word, new nodes got ranges of another pool, and the store left its data.
pub(super) fn the_chart_of_0_2_loses_only_what_is_named(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let pool =
        || anyhow::Ok(api.get(&format!("{CORE}/configmaps/causeway-config"))?["data"]["cluster-pool-ipv4-cidr"].take());
    remove_all(cluster)?;
    cluster.install("defaultsOf=0.2.0")?;
    let first = pool()?;
    cluster
        .install("cluster.name=east,cluster.id=7,nodePort.addresses={10.9.0.0/24},extraConfig.enable-hubble=true")?;
    let metadata = json!({"name": "with-the-data", "labels": {"causeway/store": "true"}});
    cluster.node("with-the-data", "192.0.2.77")?;
    let labelled = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
    api.apply(NODES, &labelled)?;
    let said = Administrator::new([("east", api)])?.causeway("prepare-downgrade 0.2.0 --context east --force")?;
    ensure!(said.contains("Node ports open") && said.contains("is open: enable-hubble"), "{said}");
    api.helm(&last_step(&said, &chart_of("4dcf82e")?)?)?;
    let store = api.get(&format!("{APPS}/deployments/causeway-store"))?;
    let node = store["spec"]["template"]["spec"]["nodeName"].as_str().unwrap_or_default();
    let has_data = api.get(&format!("{NODES}/{node}"))?["metadata"]["labels"]["causeway/store"].is_string();
    ensure!(has_data && said.contains(&format!("store.nodeName={node}")), "the store has moved to {node}: {said}");
    api.delete(&format!("{NODES}/with-the-data"))?;
    ensure!(pool()? == first, "the pool was {first}, and is {}", pool()?);
    Ok(())
}

/// Regression: the advice was that the chart is of an earlier release, while agents of the newer one ran. And an empty value made
/// 0.3.0 look like 0.2.0.
pub(super) fn a_failed_upgrade_is_named_and_keeps_the_defaults(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    let admin = Administrator::new([("east", api)])?;
    for (commit, release) in RELEASES {
        remove_all(cluster)?;
        api.helm(&["install", "causeway", &chart_of(commit)?, "--skip-crds", "--set", "policyDenyResponse="])?;
        let metadata = json!({"name": "causeway-config", "namespace": "kube-system"});
        let edited = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"debug": "true"}});
        api.apply(&format!("{CORE}/configmaps"), &edited)?;
        let upgrade = ["upgrade", "causeway", CHART, "--reset-then-reuse-values", "--force-conflicts"];
        ensure!(api.helm(&upgrade[..4]).is_err(), "the edit is no conflict");
        admin.is_refused("prepare-downgrade 0.3.0 --context east", &["revision 2", "--force-conflicts"])?;
        api.helm(&upgrade)?;
        let options = api.get(&format!("{CORE}/configmaps/causeway-config"))?;
        ensure!(options["data"]["defaults-of"] == release, "{release}: {options}");
    }
    Ok(())
}

/// Regression: the advice was older defaults alone, with which a rendering has new authorities.
pub(super) fn without_helm_the_values_keep_the_authorities(cluster: &Cluster) -> Result<()> {
    const PLACE: &str = "store.nodeName=east-1,store.address=192.0.2.1";
    let api = cluster.api;
    let given = format!("{MESH},encryption.enabled=true,encryption.type=wireguard");
    remove_all(cluster)?;
    let mut maps = Objects::of(&format!("{given},defaultsOf=0.4.0")).0;
    maps.retain(|object| object["kind"] == "ConfigMap");
    cluster.apply(&maps)?;
    let admin = Administrator::new([("east", api)])?;
    for (commit, release) in RELEASES {
        let said = admin.causeway(&format!("prepare-downgrade {release} --context east --force"))?;
        let values: Vec<&str> = said.lines().filter_map(|line| line.strip_prefix("  --set ")).collect();
        let objects = Objects::of(&format!("{given},{}", values.join(",")));
        ensure!(*objects.option("defaults-of") == release, "{said}");
        ensure!(objects.0.iter().all(|object| object["data"]["ca.crt"].is_null()), "it has an authority: {said}");
        let older =
            api.helm(&["template", &chart_of(commit)?, "--set", &format!("{given},{},{PLACE}", values.join(","))])?;
        ensure!(
            !older.contains("causeway-uninstall"),
            "{release}: `kubectl apply` would start the hook that cleans nodes"
        );
        let is_encrypted = *objects.option("enable-wireguard") == "true";
        ensure!(is_encrypted == (release == "0.3.0") && is_encrypted != said.contains("no longer encrypted"), "{said}");
    }
    for map in &maps {
        api.delete(&format!("{CORE}/configmaps/{}", map["metadata"]["name"].as_str().context("no name")?))?;
    }
    cluster.install("store.members=1")
}

/// Regression: commands ran `helm upgrade` with the values of Helm's last day, which turned off what Argo CD had turned on since.
pub(super) fn what_was_applied_after_helm_stays(cluster: &Cluster) -> Result<()> {
    const GIVEN: &str = "cluster.name=east,cluster.id=1,store.tls.method=cronJob,defaultsOf=0.4.0";
    let api = cluster.api;
    let admin = Administrator::new([("east", api)])?;
    let revision = || anyhow::Ok(api.helm(&["history", "causeway"])?.lines().count());
    // Helm's record has another chart; or the same with the same options.
    for (chart, in_git) in [(chart_of("1741278b")?, ",policyEnforcementMode=always"), (CHART.to_owned(), "")] {
        remove_all(cluster)?;
        api.helm(&["install", "causeway", &chart, "--skip-crds", "--set", GIVEN])?;
        let installed = revision()?;
        let objects = Objects::of(&format!("{GIVEN}{in_git}"));
        cluster.apply(
            &[objects.get("ConfigMap", "causeway-config"), objects.get("DaemonSet", "causeway")].map(Value::clone),
        )?;
        let said = admin.causeway("prepare-downgrade 0.3.0 --context east --force")?;
        ensure!(said.contains("nothing is changed") && said.contains("--set defaultsOf=0.3.0"), "{said}");
        admin.is_refused("upgrade --context east", &["upgrade them that way"])?;
        admin.is_refused("clustermesh enable --context east --service-type NodePort", &["applied without Helm"])?;
        ensure!(revision()? == installed, "Helm has run");
    }

    api.helm(&["upgrade", "causeway", CHART, "--reuse-values", "--force-conflicts"])?;
    ensure!(admin.causeway("upgrade --context east --dry-run-helm-values")?.contains("east"), "Helm has it back");
    let metadata = json!({"name": "causeway-config", "namespace": "kube-system"});
    let data = json!({"enable-policy": "always", "enable-host-firewall": "true"});
    cluster.apply(&[json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})])?;
    admin.is_refused("prepare-downgrade 0.3.0 --context east --force", &["enable-host-firewall, enable-policy"])?;
    remove_all(cluster)?;
    cluster.install("store.members=1")
}

//! Changes of who issues the certificates.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::kubernetes::Administrator;

use super::{CORE, Cluster};

const AUTHORITIES: [&str; 2] = ["causeway-store-ca", "causeway-store-peer-ca"];

pub(super) fn authorities_stay_when_the_method_changes(cluster: &Cluster) -> Result<()> {
    for methods in [["helm", "cronJob", "helm"], ["cronJob", "helm", "helm"]] {
        cluster.api.helm(&["uninstall", "causeway", "--no-hooks"])?;
        // There are no controllers, which would collect what belongs to the Job's ConfigMap.
        for secret in secrets_of_the_job(cluster)? {
            cluster.api.delete(&format!("{CORE}/secrets/{}", name(&secret)?))?;
        }
        let first = change_to(cluster, methods[0])?;
        for method in &methods[1..] {
            let now = change_to(cluster, method).with_context(|| format!("{methods:?}"))?;
            ensure!(now == first, "{methods:?}: running pods would refuse those that start after {method}");
        }
    }
    Ok(())
}

/// The older chart would delete the Job's ConfigMap with all that belongs to it, and a rollback knows only what is in the manifest.
pub(super) fn the_way_back_takes_them_from_the_job(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    for secret in secrets_of_the_job(cluster)? {
        api.delete(&format!("{CORE}/secrets/{}", name(&secret)?))?;
    }
    cluster.install("defaultsOf=0.4.0,hubble.enabled=false")?;
    api.log_in("causeway-certificates")?;
    cluster.run("causeway-certificates", &["certificates", "kube-system", "causeway-certificates"])?;
    ensure!(secrets_of_the_job(cluster)?.iter().any(|secret| secret["metadata"]["name"] == AUTHORITIES[0]));
    Administrator::new([("east", api)])?.causeway("prepare-downgrade 0.3.0 --context east --force")?;
    let left = secrets_of_the_job(cluster)?;
    ensure!(left.is_empty(), "Kubernetes would delete {:?}", left.iter().map(name).collect::<Vec<_>>());
    ensure!(api.helm(&["get", "manifest", "causeway"])?.contains(" name: causeway-store-client-cert"));
    api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    AUTHORITIES.iter().try_for_each(|name| api.delete(&format!("{CORE}/secrets/{name}")))?;
    cluster.install("store.members=1")
}

/// Returns the authorities.
fn change_to(cluster: &Cluster, method: &str) -> Result<Vec<Value>> {
    let api = cluster.api;
    cluster.install(&format!("store.tls.method={method}"))?;
    if method == "cronJob" {
        api.log_in("causeway-certificates")?;
        cluster.run("causeway-certificates", &["certificates", "kube-system", "causeway-certificates"])?;
    }
    let owner = api.get(&format!("{CORE}/configmaps/causeway-certificates")).unwrap_or_default();
    for secret in secrets_of_the_job(cluster)? {
        let has_owner = secret["metadata"]["ownerReferences"][0]["uid"] == owner["metadata"]["uid"];
        ensure!(has_owner, "Kubernetes would delete {}", name(&secret)?);
    }
    let data = |name: &str| anyhow::Ok(api.get(&format!("{CORE}/secrets/{name}"))?["data"].take());
    ensure!(data("causeway-store-client-cert")?["ca.crt"] == data(AUTHORITIES[0])?["ca.crt"]);
    AUTHORITIES.into_iter().map(data).collect()
}

fn secrets_of_the_job(cluster: &Cluster) -> Result<Vec<Value>> {
    let list = cluster.api.get(&format!("{CORE}/secrets?fieldSelector=type!=helm.sh/release.v1"))?;
    let secrets = list["items"].as_array().context("a list has items")?.iter();
    Ok(secrets.filter(|secret| secret["metadata"]["ownerReferences"].is_array()).cloned().collect())
}

fn name(object: &Value) -> Result<&str> {
    object["metadata"]["name"].as_str().context("an object has a name")
}

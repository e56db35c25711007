//! Changes of who issues the certificates.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::{Administrator, CHART, SETTLE};
use testbed::{Binaries, wait_until};

use super::store::pod::Pod;
use super::{CORE, Cluster};
use crate::chart::MESH;

const ISSUER: &str = "causeway-certificates";
const CLIENT: &str = "causeway-store-client-cert";
const AUTHORITIES: [&str; 2] = ["causeway-store-ca", "causeway-store-peer-ca"];

pub(super) fn authorities_stay_when_the_method_changes(cluster: &Cluster) -> Result<()> {
    for methods in [["helm", "cronJob", "helm"], ["cronJob", "helm", "helm"]] {
        remove_all(cluster)?;
        let first = change_to(cluster, methods[0])?;
        for method in &methods[1..] {
            let now = change_to(cluster, method).with_context(|| format!("{methods:?}"))?;
            ensure!(now == first, "{methods:?}: running pods would refuse those that start after {method}");
        }
    }
    // Regression: the revision that had taken them over did not list them, so Helm deleted them.
    cluster.api.helm(&["rollback", "causeway"])?;
    cluster.api.get(&format!("{CORE}/secrets/{CLIENT}")).map(drop)
}

/// A rollback knows only what is in the manifest, and the older chart renews nothing that Helm has.
pub(super) fn the_way_back_takes_them_from_the_issuer(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    remove_all(cluster)?;
    cluster.install("defaultsOf=0.4.0,hubble.enabled=false")?;
    issue(cluster)?;
    ensure!(secrets_of_the_issuer(cluster)?.iter().any(|secret| secret["metadata"]["name"] == AUTHORITIES[0]));
    Administrator::new([("east", api)])?.causeway("prepare-downgrade 0.3.0 --context east --force")?;
    let left = secrets_of_the_issuer(cluster)?;
    ensure!(left.is_empty(), "Helm has not taken over {:?}", left.iter().map(name).collect::<Vec<_>>());
    ensure!(api.helm(&["get", "manifest", "causeway"])?.contains(&format!(" name: {CLIENT}")));
    remove_all(cluster)?;
    cluster.install("store.members=1")
}

/// The Job of 0.3.0 gave its Secrets to its ConfigMap, and to no release.
pub(super) fn helm_takes_them_from_the_job_of_0_3(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    remove_all(cluster)?;
    let values = "--set=store.tls.method=cronJob,hubble.enabled=false";
    api.helm(&["install", "causeway", &chart_of("1741278b")?, values, "--no-hooks"])?;
    issue_as_0_3(cluster)?;
    let trusted = authority_of(cluster, AUTHORITIES[0])?;
    // As k3s does after an upgrade whose pods have not started.
    cluster.install("store.tls.method=cronJob,hubble.enabled=false")?;
    api.helm(&["uninstall", "causeway"])?;
    api.get(&format!("{CORE}/configmaps/{ISSUER}")).context("the uninstall has taken the authorities along")?;
    cluster.install("store.tls.method=cronJob,hubble.enabled=false")?;
    cluster.install("store.tls.method=helm,hubble.enabled=false")?;
    ensure!(authority_of(cluster, CLIENT)? == trusted, "running pods would refuse those that start now");
    api.get(&format!("{CORE}/configmaps/{ISSUER}")).context("Kubernetes would delete the authority with its owner")?;
    Administrator::new([("east", api)])?.causeway("prepare-downgrade 0.3.0 --context east --force")?;
    ensure!(api.helm(&["get", "manifest", "causeway"])?.contains(&format!(" name: {CLIENT}")));
    ensure!(authority_of(cluster, AUTHORITIES[0])? == trusted && authority_of(cluster, CLIENT)? == trusted);
    expect_no_owners(cluster)
}

/// Regression: its certificates stayed, and would have run out after 90 days.
pub(super) fn other_methods_go_on_with_the_authority_of_cert_manager(cluster: &Cluster) -> Result<()> {
    const MARK: &str = "cert-manager.io/certificate-name";
    let api = cluster.api;
    let secret = |name: &str| api.get(&format!("{CORE}/secrets/{name}"));
    remove_all(cluster)?;
    cluster.install("store.tls.method=helm,hubble.enabled=false")?;
    for method in ["helm", "cronJob"] {
        // As cert-manager leaves them: it keeps the metadata of a Secret that it takes over.
        let (mut authority, mut client) = (secret(AUTHORITIES[0])?, secret(CLIENT)?);
        let pair = authority["data"].take();
        authority["data"] = json!({"ca.crt": pair["ca.crt"], "tls.crt": pair["ca.crt"], "tls.key": pair["ca.key"]});
        for object in [&mut authority, &mut client] {
            let name = name(object)?.to_owned();
            let old = object["metadata"].take();
            object["metadata"] = json!({"name": name, "labels": old["labels"], "annotations": old["annotations"]});
            object["metadata"]["annotations"][MARK] = json!(name);
            api.delete(&format!("{CORE}/secrets/{name}"))?;
            api.apply(&format!("{CORE}/secrets"), object)?;
        }
        cluster.install(&format!("store.tls.method={method},hubble.enabled=false"))?;
        if method == "cronJob" {
            issue(cluster)?;
        }
        let now = secret(CLIENT)?;
        ensure!(now["data"]["tls.crt"] != client["data"]["tls.crt"], "{method}: nobody would renew the certificate");
        ensure!(now["metadata"]["annotations"][MARK].is_null(), "{method}: it would be issued again and again");
        ensure!(now["data"]["ca.crt"] == pair["ca.crt"], "{method}: running pods would refuse those that start now");
        ensure!(secret(AUTHORITIES[0])?["data"]["ca.key"] == pair["ca.key"], "{method}: 0.3.0 would find no key");
        // Helm adopts what its hooks have written.
        cluster.install(&format!("store.tls.method={method},hubble.enabled=false"))?;
        ensure!(secret(CLIENT)?["data"] == now["data"]);
    }
    Ok(())
}

/// A release moves on to the issuer in the same step as to today's chart. Without controllers, an upgrade that waits fails.
pub(super) fn no_way_out_of_a_failed_move_loses_one(cluster: &Cluster) -> Result<()> {
    const UPGRADE: [&str; 4] = ["upgrade", "causeway", CHART, "--reset-then-reuse-values"];
    const MOVE: &str = "--set=defaultsOf=0.4.0";
    let api = cluster.api;
    let again = [&UPGRADE[..], &[MOVE]].concat();
    let (oldest, newest) = (chart_of("4dcf82e")?, chart_of("1741278b")?);
    for (chart, way_out) in [(&oldest, &again[..]), (&oldest, &["rollback", "causeway", "1"]), (&newest, &UPGRADE)] {
        remove_all(cluster)?;
        api.helm(&["install", "causeway", chart, "--set", MESH])?;
        let trusted = authority_of(cluster, "cilium-ca")?;
        ensure!(api.helm(&[&again[..], &["--wait", "--timeout=1s"]].concat()).is_err(), "the upgrade has not failed");
        issue(cluster)?;
        api.helm(way_out)?;
        expect_no_owners(cluster)?;
        for name in ["cilium-ca", "clustermesh-apiserver-server-cert", "clustermesh-apiserver-remote-cert"] {
            let authority = authority_of(cluster, name).with_context(|| format!("after {way_out:?}"))?;
            ensure!(authority == trusted, "after {way_out:?}, other clusters would refuse {name}");
        }
    }
    remove_all(cluster)?;
    cluster.install("store.members=1")
}

/// Regression: a Job had run once, and then a prune or the way out of a failed upgrade deleted its Secrets for good.
pub(super) fn a_secret_that_goes_later_is_replaced(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    remove_all(cluster)?;
    cluster.install("defaultsOf=0.4.0")?;
    let _issuer = start_issuer(cluster)?;
    let are_issued = || {
        ensure!(
            authority_of(cluster, CLIENT)? == authority_of(cluster, AUTHORITIES[0])?,
            "another authority has signed it"
        );
        Ok(())
    };
    wait_until("the certificates are issued", SETTLE, are_issued)?;
    api.delete(&format!("{CORE}/secrets/{}", AUTHORITIES[0]))?;
    wait_until("they are issued again", SETTLE, are_issued)
}

/// Also the certificates, which Helm keeps.
pub(super) fn remove_all(cluster: &Cluster) -> Result<()> {
    cluster.api.helm(&["uninstall", "causeway", "--no-hooks"])?;
    let owner = format!("{CORE}/configmaps/{ISSUER}");
    if cluster.api.get(&owner).is_ok() {
        cluster.api.delete(&owner)?;
    }
    let list = cluster.api.get(&format!("{CORE}/secrets"))?;
    let secrets = list["items"].as_array().context("a list has items")?.iter();
    for secret in secrets.filter(|secret| secret["data"]["ca.crt"].is_string()) {
        cluster.api.delete(&format!("{CORE}/secrets/{}", name(secret)?))?;
    }
    Ok(())
}

fn start_issuer(cluster: &Cluster) -> Result<Pod> {
    cluster.api.log_in(ISSUER)?;
    let container = cluster.container(ISSUER, 0)?;
    let [command, args]: [Vec<String>; 2] = serde_json::from_value(json!([container["command"], container["args"]]))?;
    let mut pod = Command::new("nsenter");
    pod.arg(format!("--net=/run/netns/{}", cluster.mesh.cluster("east")?.store_netns));
    pod.arg(Binaries::beside_us()?.causeway).args(&command[1..]).args(args);
    pod.arg(format!("--k8s-kubeconfig-path={}", cluster.api.kubeconfig(ISSUER)));
    Ok(Pod(pod.stdout(Stdio::null()).process_group(0).spawn()?))
}

fn issue(cluster: &Cluster) -> Result<()> {
    cluster.api.log_in(ISSUER)?;
    cluster.run(ISSUER, &["certificates", "kube-system", ISSUER]).map(drop)
}

/// Today's certificates, with the metadata of 0.3.0. Its program is not built in CI.
fn issue_as_0_3(cluster: &Cluster) -> Result<()> {
    let api = cluster.api;
    issue(cluster)?;
    let uid = api.get(&format!("{CORE}/configmaps/{ISSUER}"))?["metadata"]["uid"].take();
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": ISSUER, "uid": uid});
    for mut secret in secrets_of_the_issuer(cluster)? {
        let name = name(&secret)?.to_owned();
        let mut annotations = secret["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
        annotations.retain(|key, _| key == "causeway/issued-for");
        secret["metadata"] = json!({"name": name, "annotations": annotations, "ownerReferences": [owner]});
        secret["apiVersion"] = json!("v1");
        secret["kind"] = json!("Secret");
        api.delete(&format!("{CORE}/secrets/{name}"))?;
        api.apply(&format!("{CORE}/secrets"), &secret)?;
    }
    Ok(())
}

pub(super) fn chart_of(commit: &str) -> Result<String> {
    let chart = crate::released::charts().into_iter().find(|it| it.iter().any(|part| part == commit));
    Ok(chart.with_context(|| format!("release {commit} has no chart"))?.display().to_string())
}

/// Kubernetes would delete such a Secret with its owner, which a prune or a rollback may remove.
fn expect_no_owners(cluster: &Cluster) -> Result<()> {
    let list = cluster.api.get(&format!("{CORE}/secrets?fieldSelector=type!=helm.sh/release.v1"))?;
    for secret in list["items"].as_array().context("a list has items")? {
        ensure!(secret["metadata"]["ownerReferences"].is_null(), "{} has an owner", name(secret)?);
    }
    Ok(())
}

/// Returns the authorities.
fn change_to(cluster: &Cluster, method: &str) -> Result<Vec<Value>> {
    let api = cluster.api;
    cluster.install(&format!("store.tls.method={method}"))?;
    if method == "cronJob" {
        issue(cluster)?;
    }
    expect_no_owners(cluster)?;
    let data = |name: &str| anyhow::Ok(api.get(&format!("{CORE}/secrets/{name}"))?["data"].take());
    ensure!(data(CLIENT)?["ca.crt"] == data(AUTHORITIES[0])?["ca.crt"]);
    AUTHORITIES.into_iter().map(data).collect()
}

pub(super) fn authority_of(cluster: &Cluster, secret: &str) -> Result<Value> {
    Ok(cluster.api.get(&format!("{CORE}/secrets/{secret}"))?["data"]["ca.crt"].take())
}

fn secrets_of_the_issuer(cluster: &Cluster) -> Result<Vec<Value>> {
    let mut list = cluster.api.get(&format!("{CORE}/secrets?labelSelector=causeway/issued-by=cronJob"))?;
    Ok(serde_json::from_value(list["items"].take())?)
}

fn name(object: &Value) -> Result<&str> {
    object["metadata"]["name"].as_str().context("an object has a name")
}

//! Cilium's identities are in the cluster's etcd, which Causeway takes over and hands back.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Mesh, Plan, PodSpec, StoreKind, wait_until};

use super::super::peer::{self, Peer};
use super::{identities, number_of, remove_causeway, start_causeway, stop_causeway};

const SHOWN: Duration = Duration::from_secs(60);

#[test]
fn a_cluster_in_kvstore_mode_keeps_its_numbers_there_and_back() {
    let test = "a_cluster_in_kvstore_mode_keeps_its_numbers_there_and_back";
    let Some(_machine) = crate::lock_machine(test) else { return };
    if peer::binary(test, "interop-cilium").is_some() {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        whole(Plan { store: StoreKind::Etcd, ..crate::plan(folder.path(), 1) })
            .unwrap_or_else(|error| panic!("{error:#}"));
    }
}

fn whole(mut plan: Plan) -> Result<()> {
    plan.clusters[0].nodes.truncate(1);
    let mut mesh = crate::mesh(plan)?;
    remove_causeway(&mut mesh)?;
    let (netns, endpoint) = (mesh.cluster("east")?.store_netns.clone(), mesh.stores["east"].endpoint.clone());
    let install = || {
        Peer::start(
            &netns,
            "publish",
            &["-cluster=east".to_owned(), "-id=1".to_owned(), format!("-endpoint={endpoint}")],
        )
    };
    let mut cilium = install()?;
    let before = cilium.ask("publish")?;
    let files = mesh.plan.dir.join("north");
    std::fs::create_dir_all(&files)?;
    std::fs::write(files.join("east"), format!("endpoints:\n- {endpoint}\n"))?;
    let mut north = Peer::start(
        &netns,
        "stock",
        &["-cluster=north".to_owned(), "-id=3".to_owned(), format!("-mesh={}", files.display())],
    )?;
    knows(&mut north, 110)?;

    cilium.crash();
    let ips = ["10.96.0.1".to_owned()];
    mesh.manifests("east")?.service("shop", "svc-1", "app-1", &ips, &[("service.cilium.io/global", "true")])?;
    start_causeway(&mut mesh, &[])?;
    for app in [1, 2, 3, 1000] {
        start_pod(&mut mesh, app)?;
    }
    for app in ["app-1", "app-2", "app-3"] {
        let (ours, theirs) = (number_of(&mesh, app)?, number_in(&before, app)?);
        ensure!(ours == theirs, "{app} had identity {theirs} and has {ours}");
    }
    let (new, pod) = (number_of(&mesh, "app-1000")?, mesh.pod("app-1")?.ipv4.to_string());
    knows(&mut north, 111)?;
    has_backend(&mut north, &pod)?;

    stop_causeway(&mut mesh)?;
    let mut cilium = install()?;
    let after = cilium.ask("publish")?;
    for app in (0..110).map(|number| format!("app-{number}")) {
        ensure!(number_in(&after, &app)? == number_in(&before, &app)?, "{app} has another number with Cilium now");
    }
    has_backend(&mut north, "10.101.2.10")?;
    ensure!(number_in(&cilium.ask("update")?, "app-1000")? == new, "Cilium does not take over the number {new}");
    knows(&mut north, 111)?;
    ensure!(north.counts("status", "count")?["identity"][1] == 0, "the other cluster has lost an identity");
    cilium.check_silent()
}

/// Starts a pod with the labels that `interop-cilium publish` gives this number.
fn start_pod(mesh: &mut Mesh, number: u32) -> Result<()> {
    let (app, manifests) = (format!("app-{number}"), mesh.manifests("east")?);
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "shop", "name": app, "labels": {"app": app}},
        "spec": {"serviceAccountName": format!("sa-{}", number % 7), "containers": [{"name": "main"}]},
    });
    manifests.namespace("shop")?;
    manifests.write(&format!("{app}.json"), &pod.to_string())?;
    mesh.connect_pods("east", 0, vec![PodSpec::new("shop", &app, &app)], 1).map(drop)
}

/// The number that Cilium's allocator has given an application.
fn number_in(published: &[String], app: &str) -> Result<String> {
    let line = published
        .iter()
        .filter_map(|line| line.strip_prefix("identity "))
        .find(|line| line.contains(&format!("app={app};")));
    Ok(serde_json::from_str::<Value>(line.with_context(|| format!("{app} has no identity"))?)?["id"].to_string())
}

fn knows(north: &mut Peer, count: usize) -> Result<()> {
    wait_until("the other cluster knows every identity", SHOWN, || {
        let known = identities(north)?.len();
        ensure!(known == count, "{known} of {count}");
        Ok(())
    })
}

fn has_backend(north: &mut Peer, ip: &str) -> Result<()> {
    wait_until(&format!("the other cluster has the backend {ip}"), SHOWN, || {
        let service = north.ask("show")?.into_iter().find(|line| line.starts_with("service east/shop/svc-1 "));
        ensure!(service.as_ref().is_some_and(|service| service.contains(&format!("\"{ip}\""))), "{service:?}");
        Ok(())
    })
}

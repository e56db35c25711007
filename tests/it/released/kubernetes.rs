//! Saves what a release keeps in Kubernetes' objects, and on the node of the chart's store.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use model::UdpRoute;
use serde_json::{Value, json};
use testbed::kubernetes::Stage;
use testbed::{Authority, Binaries, wait_until};

use super::archive;
use crate::child::Child;
use crate::kvstoremesh::free_port;

/// The ID that `objects.json` records for the store's member.
const MEMBER: u64 = 7_647_554_818_998_648_418;

/// Writes `objects.json` and `chart-store.tar.gz`. East has the chart's store, and west a Gateway.
pub(crate) fn write(stage: &Stage, into: &Path) -> Result<()> {
    let record = stage.east.api.get("/api/v1/namespaces/kube-system/configmaps/causeway-store-address")?;
    let mut nodes = stage.east.api.get("/api/v1/nodes")?;
    let mut configs = stage.west.api.get("/apis/cilium.io/v2/ciliumclusterwideenvoyconfigs")?;
    let lists = [nodes["items"].take(), configs["items"].take()];
    let objects = lists.iter().filter_map(Value::as_array).flatten().chain([&record]);
    let ours = objects.map(|object| {
        let metadata = &object["metadata"];
        let metadata =
            json!({"name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"]});
        json!({"metadata": metadata, "data": object["data"]})
    });
    std::fs::write(into.join("objects.json"), serde_json::to_string_pretty(&ours.collect::<Vec<_>>())? + "\n")?;

    let copy = tempfile::tempdir()?;
    for node in &stage.east.nodes {
        let store = "/var/lib/causeway-store";
        node.shell(&format!("[ ! -e {store}/data ] || cp --archive --parents {store} '{}'", copy.path().display()))?;
    }
    archive::pack(copy.path(), &["var"], &into.join("chart-store.tar.gz"));
    Ok(())
}

#[test]
fn the_udp_route_that_0_3_has_written_is_read_whole() {
    let objects = std::fs::read(super::folder().join("1741278b/objects.json")).unwrap();
    let objects: Vec<Value> = serde_json::from_slice(&objects).unwrap();
    let text = objects.iter().find_map(|it| it["metadata"]["annotations"][UdpRoute::ANNOTATION].as_str()).unwrap();
    let route: UdpRoute = text.parse().unwrap();
    assert_eq!((route.port, route.backends), (80, vec![("default/far".parse().unwrap(), 80, 1)]));
}

/// Its users have only certificates, and their authority was in a Secret. Any other vouches for their names as well.
#[test]
fn the_store_that_the_chart_of_0_3_has_run_opens() {
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&super::folder().join("1741278b/chart-store.tar.gz"), folder.path());
    let authority = Authority::new(folder.path(), vec!["127.0.0.1".to_owned()]).unwrap();
    for name in ["store", "root"] {
        authority.issue(name).unwrap();
    }
    let url = format!("https://127.0.0.1:{}", free_port());
    let mut serve = Command::new(Binaries::beside_us().unwrap().causeway);
    serve.current_dir(&folder).args(["kvstore", "serve", "--data-dir=var/lib/causeway-store/data"]);
    serve.args(["--cert-file=store.crt", "--key-file=store.key", "--trusted-ca-file=ca.crt", "--client-cert-auth"]);
    let _store = Child::start(serve.arg(format!("--listen-client-urls={url}")), &folder.path().join("log"));
    let etcdctl = |words: &[&str]| {
        let mut command = Command::new("etcdctl");
        command.current_dir(&folder).args([
            "--endpoints",
            &url,
            "--cacert=ca.crt",
            "--cert=root.crt",
            "--key=root.key",
        ]);
        let output = command.args(words).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    };
    let members = wait_until("the store answers", Duration::from_secs(30), || etcdctl(&["member", "list"])).unwrap();
    assert!(members.starts_with(&format!("{MEMBER:x},")) && members.lines().count() == 1, "{members}");
    let nodes = etcdctl(&["get", "--prefix", "--keys-only", "cilium/state/nodes/v1/east/"]).unwrap();
    assert!(nodes.contains("/east-1") && nodes.contains("/east-2"), "{nodes}");
    assert!(etcdctl(&["user", "list"]).unwrap().contains("node:causeway"));
}

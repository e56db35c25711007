//! Saves what a release keeps in Kubernetes' objects, and on the node of the chart's store.

use std::path::Path;

use anyhow::Result;
use model::UdpRoute;
use serde_json::{Value, json};
use testbed::kubernetes::Stage;

use super::archive;
use super::server::Server;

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

#[test]
fn the_store_that_the_chart_of_0_3_has_run_opens() {
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&super::folder().join("1741278b/chart-store.tar.gz"), folder.path());
    let today = testbed::Binaries::beside_us().unwrap();
    let server = Server::start(&today.causeway, &folder.path().join("var/lib/causeway-store/data"), &[]);
    crate::without_mesh(async {
        let mut client = server.client(None).await;
        for node in ["east-1", "east-2"] {
            let found = client.get(format!("cilium/state/nodes/v1/east/{node}"), None).await.unwrap();
            assert_eq!(found.count(), 1, "{node}");
        }
        let members = client.member_list().await.unwrap();
        assert_eq!(members.members().iter().map(etcd_client::Member::id).collect::<Vec<_>>(), [MEMBER]);
    });
}

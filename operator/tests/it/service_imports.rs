//! Two clusters export the same service. Tests what the operator of one of them makes of it.

use std::sync::Arc;

use kvstore::{Backend, Client, ClientOptions, fake::Fake};
use operator::Remotes;

use crate::Bench;

const EXPORT: &str = r#"
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: cart, namespace: shop, creationTimestamp: "2026-01-02T00:00:00Z"}
"#;
const OURS: &str = r#"{"cluster":"east","name":"cart","namespace":"shop","exportCreationTimestamp":"2026-01-02T00:00:00Z","ports":[{"name":"http","protocol":"TCP","port":80}],"type":"ClusterSetIP","sessionAffinity":"None"}"#;

#[tokio::test]
async fn clusters_offer_a_service_together_and_the_oldest_decides() {
    let west = Fake::new();
    let remote: Arc<dyn Backend> = Arc::new(west.clone());
    let theirs = |port: u16| OURS.replace("east", "west").replace("01-02", "01-01").replace("80", &port.to_string());
    for (key, value) in [
        ("cilium/.heartbeat", "now".to_owned()),
        ("cilium/cluster-config/west", r#"{"id":3,"capabilities":{"serviceExportsEnabled":true}}"#.to_owned()),
        ("cilium/state/serviceexports/v1/west/shop/cart", theirs(81)),
    ] {
        remote.put(key.into(), value.into(), None).await.unwrap();
    }
    let mesh = tempfile::tempdir().unwrap();
    std::fs::write(mesh.path().join("west"), "endpoints: [\"http://west:1\"]\n").unwrap();
    let connect = move |_| {
        let client = Client::new(Arc::new(west.clone()), ClientOptions { qps: 0, ..ClientOptions::default() });
        Box::pin(async move { Ok(client.into()) }) as std::pin::Pin<Box<_>>
    };
    let mut bench = Bench::new(Arc::new(Fake::new())).await;
    bench.remotes = Some(Remotes {
        directory: Some(mesh.path().to_owned()),
        connect: Arc::new(connect),
        guards: Default::default(),
        trust: Default::default(),
        withdrawal: Default::default(),
    });
    std::fs::write(bench.folder.path().join("export.yaml"), EXPORT).unwrap();
    let operator = bench.operator("one", 2);
    bench.holds("cilium/state/serviceexports/v1/east/shop/cart", OURS).await;
    bench.holds(crate::CONFIG, &crate::CLUSTER_CONFIG.replace("false", "true")).await;
    let shows = |text: &'static str| {
        let tables = operator.tables.clone();
        async move || tables.text("service-imports").is_some_and(|table| table.contains(text))
    };
    bench.until("the older one decides", shows("81/TCP  east,west  PortConflict: east gives")).await;
    remote.put("cilium/state/serviceexports/v1/west/shop/cart".into(), theirs(80).into(), None).await.unwrap();
    bench.until("they agree", shows("80/TCP  east,west")).await;
    std::fs::remove_file(mesh.path().join("west")).unwrap();
    let alone = async || !shows("west")().await && shows("80/TCP  east")().await;
    bench.until("the other cluster has left", alone).await;
    let namespace = bench.folder.path().join("namespace.yaml");
    let closed = "kind: Namespace\nmetadata: {name: shop, annotations: {clustermesh.cilium.io/global: \"false\"}}\n";
    std::fs::write(&namespace, format!("apiVersion: v1\n{closed}")).unwrap();
    let hidden = async || bench.get("cilium/state/serviceexports/v1/east/shop/cart").await.is_none();
    bench.until("nobody hears of a namespace that is not global", hidden).await;
    std::fs::remove_file(namespace).unwrap();
    bench.holds("cilium/state/serviceexports/v1/east/shop/cart", OURS).await;
    std::fs::remove_file(bench.folder.path().join("export.yaml")).unwrap();
    let gone = async || bench.get("cilium/state/serviceexports/v1/east/shop/cart").await.is_none();
    bench.until("nobody offers it", gone).await;
    operator.stop().await;
}

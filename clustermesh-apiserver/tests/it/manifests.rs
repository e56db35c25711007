//! Exports the Kubernetes objects of a cluster, and compares the keys with those that Cilium wrote.

use std::collections::BTreeSet;

use clustermesh_apiserver::export::{Manifests, SourceConfig};

use crate::bench::{APISERVER, Bench, Keys, config, dump};

const OBJECTS: &str = include_str!("east.yaml");

async fn start(folder: &std::path::Path) -> Bench {
    let directory = folder.join("manifests");
    std::fs::create_dir(&directory).unwrap();
    std::fs::write(directory.join("east.yaml"), OBJECTS).unwrap();
    let manifests =
        Manifests { directory, copies: None, global_by_default: true, service_exports: true, legacy_services: true };
    Bench::start(config(SourceConfig::Manifests(manifests), folder)).await.ready().await
}

/// Unpacks compressed endpoint slices: implementations of zstd write different bytes for the same content.
fn unpacked(keys: Keys) -> Keys {
    let unpack = |(key, value): (String, Vec<u8>)| {
        let Some(name) = key.strip_prefix("cilium/state/endpointslices/v1/east/") else { return (key, value) };
        let slice = wire::endpoint_slice::decode(&key, name, &value).unwrap();
        (key, wire::endpoint_slice::encode_message(&slice))
    };
    let is_time = |key: &str| key == "cilium/.heartbeat" || key.starts_with("cilium/synced/");
    keys.into_iter().map(|(key, value)| if is_time(&key) { (key, Vec::new()) } else { unpack((key, value)) }).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_become_the_bytes_that_cilium_writes() {
    let folder = tempfile::tempdir().unwrap();
    let bench = start(folder.path()).await;
    let (found, mut wanted) = (unpacked(bench.keys().await), unpacked(dump(APISERVER)));
    // In the dump, this export has other ports than its Service.
    let export = wanted.get_mut("cilium/state/serviceexports/v1/east/default/svc-2").unwrap();
    let text = String::from_utf8(export.clone()).unwrap();
    *export = text.replace(r#""name":"http","protocol":"TCP""#, r#""name":"dns","protocol":"UDP""#).into_bytes();
    for (key, value) in &wanted {
        let text = |value: Option<&Vec<u8>>| value.map(|value| String::from_utf8_lossy(value).into_owned());
        assert_eq!(text(found.get(key)), text(Some(value)), "{key}");
    }
    // The manifests have more endpoint slices: the dump has those backends only in its services.
    let more: BTreeSet<&String> = found.keys().filter(|key| !wanted.contains_key(*key)).collect();
    assert!(more.iter().all(|key| key.contains("-more-ipv")) && more.len() == 5, "{more:#?}");
    bench.stop().await;
}

/// When a namespace is no longer global, the keys of everything in it are deleted, and no others.
#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_decides_over_what_is_in_it() {
    let folder = tempfile::tempdir().unwrap();
    let bench = start(folder.path()).await;
    let before = bench.keys().await;
    let namespace = |global: &str| {
        let text = format!(
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: shop, annotations: {{clustermesh.cilium.io/global: \"{global}\"}}}}\n"
        );
        std::fs::write(folder.path().join("manifests/namespace.yaml"), text).unwrap();
    };
    namespace("false");
    bench.holds("cilium/state/services/v1/east/shop/svc-0", None).await;
    let of_shop = |keys: &Keys| {
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        let is_shop = |(key, value): &(&String, &Vec<u8>)| {
            key.contains("/shop/") || text(value).contains("\"shop\"") || text(value).contains("namespace=shop;")
        };
        keys.iter().filter(is_shop).count()
    };
    assert!(of_shop(&before) >= 12, "{}", of_shop(&before));
    let after = bench.keys().await;
    assert_eq!((of_shop(&after), after.len()), (0, before.len() - of_shop(&before)));
    namespace("true");
    bench.until("it is back", async || bench.keys().await.len() == before.len()).await;
    bench.stop().await;
}

//! Tests restarts: with a data directory, the store keeps its keys; without one, it starts empty.

use kvstore::Backend;

use crate::bench::{APISERVER, Bench, config, dump, kvstore, store};

/// Keys that the source lost during the restart are deleted before a canary says that the data is complete.
#[tokio::test(flavor = "multi_thread")]
async fn kept_data_is_mended_before_it_is_called_complete() {
    let (source, folder) = (store(&dump(APISERVER)).await, tempfile::tempdir().unwrap());
    let start = async || {
        let mut config = config(kvstore(&source), folder.path());
        config.store.data_dir = Some(folder.path().join("data"));
        Bench::start(config).await
    };
    let first = start().await.ready().await;
    let id = first.root.status().await.unwrap().header.cluster_id;
    // Mirrored keys belong to kvstoremesh, so the API server must leave them alone.
    first.root.put("cilium/cache/nodes/v1/west/n".into(), "x".into(), None).await.unwrap();
    first.stop().await;

    let gone = "cilium/state/services/v1/east/shop/svc-0";
    source.delete(gone.into()).await.unwrap();
    source.set_unavailable(true);
    let second = start().await;
    assert_eq!(second.root.status().await.unwrap().header.cluster_id, id, "readers know it again");
    let keys = second.keys().await;
    assert!(keys.contains_key(gone) && keys.keys().all(|key| !key.starts_with("cilium/synced/east/")));
    source.set_unavailable(false);
    let second = second.ready().await;
    let canaries = kvstore::list(&*second.root, "cilium/synced/east/", 0).await.unwrap().kvs;
    let first_canary = canaries.iter().map(|kv| kv.mod_revision).min().unwrap();
    assert_eq!(kvstore::list(&*second.root, gone, first_canary - 1).await.unwrap().kvs.len(), 0);
    assert!(second.keys().await.contains_key("cilium/cache/nodes/v1/west/n"));
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_data_directory_each_start_is_another_store() {
    let (source, folder) = (store(&dump(APISERVER)).await, tempfile::tempdir().unwrap());
    let mut ids = Vec::new();
    for _ in 0..2 {
        let bench = Bench::start(config(kvstore(&source), folder.path())).await;
        ids.push(bench.root.status().await.unwrap().header.cluster_id);
        let refused = Bench::try_start(config(kvstore(&source), folder.path())).await.err().unwrap();
        assert!(refused.contains("another API server uses it"), "{refused}");
        bench.ready().await.stop().await;
    }
    assert_ne!(ids[0], ids[1]);
}

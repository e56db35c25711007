//! Copies the cluster's own store. Tests which keys other clusters see, and what happens when the source fails.

use std::time::Duration;

use kvstore::{Backend, LeaseId, Range};
use model::ClusterId;

use crate::bench::{APISERVER, Bench, ETCD, Keys, config, dump, kvstore, store};

const CONFIG: &str = "cilium/cluster-config/east";

/// The keys without those whose value is the time.
fn lasting(keys: Keys) -> Keys {
    keys.into_iter().filter(|(key, _)| key != "cilium/.heartbeat" && !key.starts_with("cilium/synced/")).collect()
}

/// Two clusters share a store that also has keys that others may not see. Each cluster's API server shows only that
/// cluster's keys, and not which nodes use an identity.
#[tokio::test(flavor = "multi_thread")]
async fn of_a_shared_store_each_cluster_shows_its_own_byte_for_byte() {
    let (east, west) = (dump(APISERVER), dump(ETCD));
    let mut shared = east.clone();
    shared.extend(west.clone());
    let others = [
        "cilium/state/identities/v1/locks/k8s:app=a;/1f",
        "cilium/.initlock/1/2",
        "cilium/cache/nodes/v1/north/n",
        "cilium/cluster-config/north",
        "cilium/synced/north/cilium/cache/nodes/v1",
        "causeway/v1/east/leader/1",
        "else",
    ];
    shared.extend(others.map(|key| (key.to_owned(), b"x".to_vec())));
    let shared = store(&shared).await;
    for (name, id, source) in [("east", 2, &east), ("west", 3, &west)] {
        let folder = tempfile::tempdir().unwrap();
        let mut config = config(kvstore(&shared), folder.path());
        (config.own.name, config.own.id) = (name.parse().unwrap(), ClusterId::try_new(id).unwrap());
        let bench = Bench::start(config).await.ready().await;
        let mut wanted = lasting(source.clone());
        wanted.retain(|key, _| !key.contains("/value/"));
        let told = wanted.get_mut(&format!("cilium/cluster-config/{name}")).unwrap();
        let canaries = "\"capabilities\":{\"syncedCanaries\":true,";
        let text = String::from_utf8(told.clone()).unwrap();
        if !text.contains(canaries) {
            *told = text.replace("\"capabilities\":{", canaries).into_bytes();
        }
        let found = bench.keys().await;
        assert_eq!(found.keys().filter(|key| key.starts_with("cilium/synced/")).count(), 6);
        assert!(found.contains_key("cilium/.heartbeat"));
        let found = lasting(found);
        assert!(wanted.len() > 30 && found.keys().eq(wanted.keys()), "{:#?}\n{:#?}", found.keys(), wanted.keys());
        assert!(found == wanted, "values differ");
        bench.stop().await;
    }
}

/// An empty store looks like a cluster without any data, and readers would delete everything that they know.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_called_complete_before_the_cluster_says_that_it_is() {
    let mut keys = dump(APISERVER);
    let said = keys.remove(CONFIG).unwrap();
    let (source, folder) = (store(&keys).await, tempfile::tempdir().unwrap());
    let bench = Bench::start(config(kvstore(&source), folder.path())).await;
    bench.until("it says why", async || bench.page("/status").await.contains("the cluster's store has no")).await;
    let page = bench.page("/readyz").await;
    assert!(page.starts_with("HTTP/1.1 500") && page.contains("NotReady"), "{page}");
    let alone = async || bench.keys().await.into_keys().eq(["cilium/.heartbeat"]);
    bench.until("there is a heartbeat and nothing else", alone).await;
    let other = String::from_utf8(said.clone()).unwrap().replace("\"id\":2", "\"id\":7");
    source.put(CONFIG.into(), other.into(), None).await.unwrap();
    bench.until("it says whose it is", async || bench.page("/status").await.contains("id is 7 in its store")).await;
    // The same holds for a server that finds the wrong configuration at its start.
    let other = tempfile::tempdir().unwrap();
    let late = Bench::start(config(kvstore(&source), other.path())).await;
    late.until("it says whose it is", async || late.page("/status").await.contains("id is 7 in its store")).await;
    late.stop().await;
    source.put(CONFIG.into(), said.into(), None).await.unwrap();
    let bench = bench.ready().await;
    assert!(bench.page("/readyz").await.ends_with("\r\n\r\nReady"));
    // Each canary was written after all keys before it, and each key has a lease.
    let found = kvstore::list(&*bench.root, "", 0).await.unwrap().kvs;
    let revisions = |synced: bool| {
        let is_canary = move |kv: &&kvstore::KeyValue| kv.key.starts_with(b"cilium/synced/") == synced;
        found.iter().filter(is_canary).map(|kv| kv.create_revision).collect::<Vec<_>>()
    };
    assert!(revisions(false).iter().max() < revisions(true).iter().min());
    assert!(found.iter().all(|kv| kv.lease.is_some_and(|lease| lease != LeaseId(0))));
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_is_gone_takes_nothing_along_and_its_changes_are_followed_when_it_is_back() {
    let (source, folder) = (store(&dump(APISERVER)).await, tempfile::tempdir().unwrap());
    let bench = Bench::start(config(kvstore(&source), folder.path())).await.ready().await;
    let before = lasting(bench.keys().await);
    let service = "cilium/state/services/v1/east/shop/svc-0";
    source.set_unavailable(true);
    bench.until("it says so", async || bench.page("/status").await.contains("what was exported stays")).await;
    // The store looks as if it was restored from nothing: missing keys are in doubt, but not deleted.
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(lasting(bench.keys().await) == before);
    source.set_unavailable(false);
    source.put(service.into(), "new".into(), None).await.unwrap();
    bench.holds(service, Some("new")).await;
    source.delete(service.into()).await.unwrap();
    bench.holds(service, None).await;
    source.wipe(true);
    bench.until("it doubts the store", async || bench.page("/status").await.contains("restored or replaced")).await;
    let kept = lasting(bench.keys().await);
    assert_eq!(kept.len(), before.len() - 1);
    bench.stop().await;
}

/// Clients without TLS cannot be told apart. They can read what a remote cluster may read, and write nothing.
#[tokio::test(flavor = "multi_thread")]
async fn without_tls_everybody_reads_as_a_remote_cluster() {
    let (source, folder) = (store(&dump(APISERVER)).await, tempfile::tempdir().unwrap());
    let bench = Bench::start(config(kvstore(&source), folder.path())).await.ready().await;
    let reader = bench.reader();
    assert!(reader.range(Range::prefix("cilium/state/")).await.unwrap().kvs.len() > 30);
    for refused in [
        reader.range(Range::prefix("cilium/")).await.map(drop),
        reader.range(Range::prefix("cilium/cache/")).await.map(drop),
        reader.put("cilium/state/nodes/v1/east/mine".into(), "x".into(), None).await.map(drop),
    ] {
        assert!(refused.unwrap_err().full().contains("permission denied"));
    }
    bench.stop().await;
}

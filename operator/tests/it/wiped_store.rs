//! The order in which keys come back to a wiped store.

use super::*;

/// Nodes publish their keys first. Until then, readers without canaries wait for the configuration.
#[tokio::test(start_paused = true)]
async fn after_a_wipe_the_configuration_comes_last() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone())).await;
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    bench.holds(SERVICE, &service(ONE)).await;
    fake.wipe(true);
    bench.holds(SERVICE, &service(ONE)).await;
    assert!(bench.get(CONFIG).await.is_none());
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert!(bench.get(CONFIG).await.is_none(), "the node is not back");
    bench.put("cilium/state/nodes/v1/east/n", r#"{"Name":"n","Cluster":"east","ClusterID":2}"#).await;
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    one.stop().await;
}

/// Cilium's agents delete whatever the store lacks at the moment when its configuration appears.
#[tokio::test(start_paused = true)]
async fn after_a_wipe_the_configuration_waits_for_keys_that_come_later_than_their_node() {
    for late in ["cilium/state/identities/v1/id/131073", "cilium/state/ip/v1/default/10.2.0.7"] {
        let fake = Fake::new();
        let bench = Bench::new(Arc::new(fake.clone())).await;
        let one = bench.operator("one", 2);
        bench.holds(CONFIG, CLUSTER_CONFIG).await;
        bench.holds(SERVICE, &service(ONE)).await;
        let mut kvs = bench.store.range(Range::prefix("cilium/state/")).await.unwrap().kvs;
        kvs.sort_by_key(|kv| kv.key == late);
        fake.wipe(true);
        tokio::time::sleep(Duration::from_secs(60)).await;
        for kv in kvs {
            if kv.key == late {
                tokio::time::sleep(Duration::from_secs(8)).await;
                assert!(bench.get(CONFIG).await.is_none(), "{late} is not back");
            }
            bench.store.put(kv.key, kv.value, None).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert!(bench.get(CONFIG).await.is_some(), "{late} was the last key");
        one.stop().await;
    }
}

/// Readers of a wiped store drop the services that it lacks once they have seen heartbeats. The clustermesh API server declares
/// it complete once it has the configuration.
#[tokio::test(start_paused = true)]
async fn an_operator_writes_neither_heartbeat_nor_configuration_until_it_knows_its_services() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let elsewhere = tempfile::tempdir().unwrap();
    let away = elsewhere.path().join("manifests");
    std::fs::rename(bench.folder.path(), &away).unwrap();
    let one = bench.operator("one", 2);
    tokio::time::sleep(Duration::from_secs(600)).await;
    let mut written = Vec::new();
    for key in [SERVICE, HEARTBEAT, CONFIG] {
        written.extend(bench.get(key).await.map(|_| key));
    }
    assert!(written.is_empty(), "{written:?}");
    std::fs::rename(away, bench.folder.path()).unwrap();
    bench.holds(SERVICE, &service(ONE)).await;
    bench.until("the heartbeat follows", async || bench.get(HEARTBEAT).await.is_some()).await;
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    one.stop().await;
}

//! Tests of whole mirrors whose remote clusters lie.

use super::*;

/// A node with the range 10.NET.0.0/16.
fn node_with_range(cluster: &str, id: u32, net: u32) -> String {
    let range = format!(r#"{{"IP":"10.{net}.0.0","Mask":"//8AAA=="}}"#);
    format!(r#"{{"Name":"n1","Cluster":"{cluster}","ClusterID":{id},"IPv4AllocCIDR":{range}}}"#)
}

/// The mirror once wrote the canaries at once, and so passed the lie on as the truth.
#[tokio::test(start_paused = true)]
async fn keys_that_both_stores_lose_at_once_hold_back_their_canary() {
    const CANARY: &str = "synced/east/cilium/cache/ip/";
    for comes_back in [false, true] {
        let bench = Bench::new(&["east"]).await;
        bench.fill("east", 2, 50).await;
        let process = bench.run();
        process.ready().await;
        bench.remotes["east"].wipe(true);
        bench.fill("east", 2, 0).await;
        bench.own.wipe(true);
        bench.until("cache/nodes/", 1).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!((bench.count(CANARY).await, bench.count("synced/").await), (0, 5));
        let status = process.status.clusters().remove(0).status;
        assert!(status.contains("50 keys that it lacks"), "{status}");
        if comes_back {
            bench.fill("east", 2, 50).await;
        }
        // The wait begins again when the mirror finds that it has lost its lock, too.
        tokio::time::sleep(Duration::from_secs(if comes_back { 1 } else { 30 })).await;
        assert_eq!((bench.count(CANARY).await, bench.count("cache/ip/").await), (1, 50 * usize::from(comes_back)));
        process.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_claim_is_copied_once_it_is_valid() {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 5).await;
    bench.put("east", "cilium/state/nodes/v1/east/n1", &node_with_range("east", 2, 9)).await;
    let process = bench.run();
    process.ready().await;
    assert_eq!(bench.count("cache/ip/").await, 0);
    bench.put("east", "cilium/state/nodes/v1/east/n1", &node_with_range("east", 2, 2)).await;
    bench.until("cache/ip/", 5).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(process.status.alarms.snapshot().is_empty(), "{}", process.status.alarms.snapshot().text());
    process.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_give_a_range_to_the_cluster_that_answers_first() {
    let bench = Bench::new(&["east", "north"]).await;
    bench.fill("east", 2, 0).await;
    bench.fill("north", 3, 0).await;
    bench.put("east", "cilium/state/nodes/v1/east/n1", &node_with_range("east", 2, 2)).await;
    let process = bench.run();
    process.ready().await;
    process.stop().await;
    bench.put("north", "cilium/state/nodes/v1/north/n1", &node_with_range("north", 3, 2)).await;
    bench.remotes["east"].set_delay(Duration::from_secs(1));
    let process = bench.run();
    process.ready().await;
    let refused: Vec<_> = process.status.clusters().iter().map(|cluster| cluster.num_rejected).collect();
    assert_eq!(refused, [0, 1]);
    process.stop().await;
}

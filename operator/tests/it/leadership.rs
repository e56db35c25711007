//! Elections, and what only the leader writes.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_next_candidate_leads_when_the_leaders_lock_has_ended() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone())).await;
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    let two = bench.operator("two", 2);
    let leaders = async || bench.store.range(Range::prefix("causeway/v1/east/leader/")).await.unwrap().kvs.len();
    bench.until("both stand for election", async || leaders().await == 2).await;
    // Simulate a kill: the operator cannot release its lock.
    fake.set_unavailable(true);
    one.stop().await;
    fake.set_unavailable(false);
    bench.store.delete(CONFIG.into()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(bench.get(CONFIG).await.is_none(), "the dead leader's lock still stands");
    // The lease of the first operator ends, while the second one renews its own.
    for _ in 0..5 {
        fake.advance(Duration::from_secs(6));
        tokio::time::sleep(Duration::from_secs(9)).await;
    }
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    two.stop().await;
}

/// Each upgrade had 17 s without a leader, because the next operator had to wait for the lock's lease to end.
#[tokio::test]
async fn a_leader_that_is_asked_to_end_lets_the_next_one_lead_at_once() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    let two = bench.operator("two", 2);
    let leaders = async || bench.store.range(Range::prefix("causeway/v1/east/leader/")).await.unwrap().kvs.len();
    bench.until("both stand for election", async || leaders().await == 2).await;
    one.stop().await;
    let since = std::time::Instant::now();
    bench.store.delete(CONFIG.into()).await.unwrap();
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    assert!(since.elapsed() < Duration::from_secs(2), "{:?}", since.elapsed());
    // An operator that only waits leaves the queue, too.
    let three = bench.operator("three", 2);
    bench.until("it waits", async || leaders().await == 2).await;
    three.stop().await;
    assert_eq!(leaders().await, 1);
    two.stop().await;
    assert_eq!(leaders().await, 0);
}

/// Once, readers in other clusters did not see a heartbeat for up to a minute.
#[tokio::test(start_paused = true)]
async fn a_heartbeat_that_goes_is_back_within_seconds() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let one = bench.operator("one", 2);
    let beat = async || bench.get("cilium/.heartbeat").await;
    bench.until("it beats", async || beat().await.is_some()).await;
    let lease = beat().await.unwrap().lease.unwrap();
    bench.store.lease_revoke(lease).await.unwrap();
    assert!(beat().await.is_none());
    tokio::time::sleep(Duration::from_secs(3)).await;
    let again = beat().await.expect("it beats again").lease.unwrap();
    assert_ne!(again, lease);
    bench.store.delete("cilium/.heartbeat".into()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(beat().await.is_some());
    one.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_lock_is_lost_steps_down_and_runs_again() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone())).await;
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    fake.set_unavailable(true);
    fake.advance(Duration::from_secs(60));
    tokio::time::sleep(Duration::from_secs(60)).await;
    fake.set_unavailable(false);
    bench.put(CONFIG, "{}").await;
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    one.stop().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_cluster_id_nobody_can_read_us() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let one = bench.operator("one", 0);
    let beats = async || bench.get("cilium/.heartbeat").await.is_some();
    bench.until("it leads", beats).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(bench.get(CONFIG).await.is_none() && bench.get(SERVICE).await.is_none());
    one.stop().await;
}

#[tokio::test(start_paused = true)]
async fn namespaces_stay_private_by_default_whichever_server_leads() {
    const GLOBAL: &str = "causeway/v1/east/global-namespaces";
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let exports_services = async || bench.get(SERVICE).await.is_some();
    let leader = bench.operator("one", 2);
    bench.until("it exports", exports_services).await;
    let private = bench.operator_with("two", 2, |config| config.global_by_default = false);
    bench.holds(GLOBAL, "only").await;
    bench.until("the Service is withdrawn", async || !exports_services().await).await;

    private.stop().await;
    leader.stop().await;
    bench.store.delete(GLOBAL.into()).await.unwrap();
    let leader = bench.operator("one", 2);
    bench.holds(GLOBAL, "only").await;
    assert!(leader.tables.text("alarms").unwrap().contains("the operator of two has"));

    let _changed = bench.operator("two", 2);
    bench.holds(GLOBAL, "all-but").await;
    bench.until("it exports again", exports_services).await;
}

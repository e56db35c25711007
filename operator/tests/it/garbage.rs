//! What is collected, and what must stay.

use super::*;

const UNUSED: &str = "k8s:app=gone;k8s:io.cilium.k8s.policy.cluster=east;";

/// A number is deleted after two rounds. If somebody uses it again in between, it stays.
#[tokio::test(start_paused = true)]
async fn numbers_that_nobody_uses_are_collected_and_rest_before_they_are_given_again() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone())).await;
    let id = |number: u32| format!("cilium/state/identities/v1/id/{number}");
    for number in [131_080, 131_081, 131_082, 65_540] {
        bench.put(&id(number), &format!("k8s:app=a{number};")).await;
    }
    bench.put("cilium/state/identities/v1/value/k8s:app=a131081;/192.0.2.1", "131081").await;
    bench.put("cilium/state/identities/v1/value/k8s:app=cart;k8s:io.cilium.k8s.policy.cluster=east;k8s:io.kubernetes.pod.namespace=shop;/192.0.2.1", "131073").await;
    bench.put(&id(131_083), UNUSED).await;
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    tokio::time::sleep(ROUND / 2).await;
    // Somebody uses the number again, and so writes its key once more.
    bench.put(&id(131_082), "k8s:app=a131082;").await;
    assert!(bench.get(&id(131_083)).await.is_some(), "one round only marks");
    tokio::time::sleep(ROUND * 3 / 4).await;
    let there = async |number: u32| bench.get(&id(number)).await.is_some();
    assert_eq!([there(131_080).await, there(131_083).await], [false, false], "unused for two rounds");
    assert_eq!([there(131_081).await, there(131_082).await, there(131_073).await], [true, true, true]);
    assert!(there(65_540).await, "another cluster's number is not ours to collect");
    let rests = bench.get("causeway/v1/east/identity/freed/131083").await.expect("the number rests");
    assert!(rests.lease.is_some());
    // The number is reserved for as long as a user's key may outlive its writer, and until
    // the writer has written it again.
    fake.advance(Duration::from_secs(1200));
    assert!(bench.get("causeway/v1/east/identity/freed/131083").await.is_some());
    fake.advance(Duration::from_secs(61));
    assert!(bench.get("causeway/v1/east/identity/freed/131083").await.is_none());
    one.stop().await;
}

/// Cilium's allocators take a lock. If one hangs and still renews its lease, it would block all others forever.
#[tokio::test(start_paused = true)]
async fn a_lock_that_is_never_given_back_is_removed() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let path = format!("cilium/state/identities/v1/locks/{UNUSED}");
    bench.put(&format!("{path}/7f"), "").await;
    bench.put(&format!("{path}/80"), "").await;
    bench.put("cilium/state/elsewhere/locks/7f", "").await;
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    assert!(bench.get(&format!("{path}/7f")).await.is_some());
    tokio::time::sleep(Duration::from_secs(26)).await;
    assert!(bench.get(&format!("{path}/7f")).await.is_none(), "seen twice as the oldest");
    assert!(bench.get(&format!("{path}/80")).await.is_some(), "it was not first yet");
    assert!(bench.get("cilium/state/elsewhere/locks/7f").await.is_some());
    one.stop().await;
}

/// Of the nodes that an operator of Cilium 1.17 wrote, only dead ones are deleted.
#[tokio::test(start_paused = true)]
async fn a_node_that_no_lease_ends_goes_when_nothing_of_it_lives() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    let node = |name: &str, ip: &str| {
        let addresses = format!(r#"[{{"Type":"InternalIP","IP":"{ip}"}}]"#);
        format!(r#"{{"Name":"{name}","Cluster":"east","ClusterID":2,"IPAddresses":{addresses}}}"#)
    };
    let key = |name: &str| format!("cilium/state/nodes/v1/east/{name}");
    bench.put(&key("dead"), &node("dead", "192.0.2.99")).await;
    bench.put(&key("hosts-pods"), &node("hosts-pods", "192.0.2.1")).await;
    bench.put(&key("uses-labels"), &node("uses-labels", "192.0.2.96")).await;
    bench.put("cilium/state/identities/v1/value/k8s:a=;/192.0.2.96", "131100").await;
    bench.put("cilium/state/nodes/v1/west/other", &node("other", "192.0.2.97")).await;
    let lease = bench.store.lease_grant(ROUND * 100).await.unwrap().id;
    let leased = (key("leased").into(), node("leased", "192.0.2.98").into());
    bench.store.put(leased.0, leased.1, Some(lease)).await.unwrap();
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    tokio::time::sleep(ROUND * 3 / 2).await;
    assert!(bench.get(&key("dead")).await.is_some(), "one round only marks");
    tokio::time::sleep(ROUND * 2).await;
    assert!(bench.get(&key("dead")).await.is_none());
    for kept in ["hosts-pods", "uses-labels", "leased"] {
        assert!(bench.get(&key(kept)).await.is_some(), "{kept}");
    }
    assert!(bench.get("cilium/state/nodes/v1/west/other").await.is_some(), "another cluster's");
    one.stop().await;
}

/// Agents renew their leases. The keys that an operator wrote have none.
#[tokio::test(start_paused = true)]
async fn a_day_without_an_operator_loses_nothing_and_its_successor_takes_nothing() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone())).await;
    let lease = bench.store.lease_grant(Duration::from_secs(10 * 86_400)).await.unwrap().id;
    let labels = "k8s:app=cart;k8s:io.cilium.k8s.policy.cluster=east;k8s:io.kubernetes.pod.namespace=shop;";
    let user = format!("cilium/state/identities/v1/value/{labels}/192.0.2.1");
    bench.store.put(user.into(), "131073".into(), Some(lease)).await.unwrap();
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    bench.holds(SERVICE, &service(ONE)).await;
    let stale = "cilium/state/services/v1/east/shop/stale";
    bench.until("what is stale already goes", async || bench.get(stale).await.is_none()).await;
    let shared = async || {
        let mut kvs = bench.store.range(Range::prefix("cilium/")).await.unwrap().kvs;
        kvs.retain(|kv| kv.key != b"cilium/.heartbeat"[..]);
        kvs
    };
    let before = shared().await;
    one.stop().await;
    for _ in 0..24 {
        fake.advance(Duration::from_secs(3600));
    }
    assert!(bench.get("cilium/.heartbeat").await.is_none(), "the heart stands still, and nothing else is missed");
    assert_eq!(shared().await, before);
    let two = bench.operator("two", 2);
    bench.until("it beats", async || bench.get("cilium/.heartbeat").await.is_some()).await;
    tokio::time::sleep(ROUND * 40).await;
    assert_eq!(shared().await, before, "not a byte and not a revision has changed");
    two.stop().await;
}

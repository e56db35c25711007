//! Tests which Services without an address get one, and how long they keep it.

use std::time::Duration;

use super::*;

const WEB: &str = "causeway/v1/east/services/addresses/shop/web";

/// A Service as most people write it, without an address.
const SERVICE_WITHOUT_ADDRESS: &str = "
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";

/// The address depends only on the Service's name, so every operator chooses the same one.
const VALUE: &str = r#"{"ips":["172.30.179.96"]}"#;

async fn node(bench: &Bench) {
    let value = r#"{"Name":"n","Cluster":"east","ClusterID":2,"IPv4AllocCIDR":{"IP":"10.2.0.0","Mask":"//8AAA=="}}"#;
    bench.put("cilium/state/nodes/v1/east/n", value).await;
}

#[tokio::test(start_paused = true)]
async fn a_service_without_an_address_gets_one_and_keeps_it_as_long_as_it_exists() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone())).await;
    let file = bench.folder.path().join("web.yaml");
    std::fs::write(&file, SERVICE_WITHOUT_ADDRESS).unwrap();
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(bench.get(WEB).await.is_none(), "no node has pods: nobody knows which family they will have");
    node(&bench).await;
    bench.holds(WEB, VALUE).await;
    let given = bench.get(WEB).await.unwrap();
    assert_eq!(given.lease, None, "it outlives every operator");
    let keys = bench.store.range(Range::prefix("causeway/v1/east/services/addresses/")).await.unwrap().kvs;
    assert_eq!(keys.len(), 1, "the others name their own");
    one.stop().await;

    let two = bench.operator("two", 2);
    bench.until("it leads", async || two.readiness.waiting().is_empty()).await;
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert_eq!(bench.get(WEB).await.unwrap().mod_revision, given.mod_revision, "a restart writes nothing");
    bench.store.delete(WEB.into()).await.unwrap();
    bench.holds(WEB, VALUE).await;

    std::fs::write(&file, "kind: [").unwrap();
    tokio::time::sleep(Duration::from_secs(600)).await;
    bench.holds(WEB, VALUE).await;
    std::fs::remove_file(&file).unwrap();
    bench.until("the service is gone", async || !two.tables.text("services").unwrap().contains("shop/web")).await;
    tokio::time::sleep(ipam::RELEASE_DELAY - Duration::from_secs(5)).await;
    bench.holds(WEB, VALUE).await;
    bench.until("its address has rested", async || bench.get(WEB).await.is_none()).await;
    two.stop().await;
}

/// An operator that starts while a file is invalid does not know the Services in it.
#[tokio::test(start_paused = true)]
async fn an_operator_that_cannot_read_a_service_takes_nothing_from_it() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    node(&bench).await;
    bench.put(WEB, VALUE).await;
    let file = bench.folder.path().join("web.yaml");
    std::fs::write(&file, SERVICE_WITHOUT_ADDRESS.replace("80", "eighty")).unwrap();
    let one = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    tokio::time::sleep(ipam::RELEASE_DELAY * 3).await;
    assert!(bench.get(WEB).await.is_some());
    std::fs::remove_file(&file).unwrap();
    tokio::time::sleep(ipam::RELEASE_DELAY).await;
    bench.until("it is gone for good", async || bench.get(WEB).await.is_none()).await;
    one.stop().await;
}

/// Agents take several deletes at one revision for data loss, keep those rows, and raise an alarm.
#[tokio::test(start_paused = true)]
async fn addresses_of_many_services_are_freed_one_by_one() {
    let bench = Bench::new(Arc::new(Fake::new())).await;
    node(&bench).await;
    let prefix = "causeway/v1/east/services/addresses/";
    for number in 0..30 {
        bench.put(&format!("{prefix}shop/old-{number}"), &format!(r#"{{"ips":["172.30.200.{number}"]}}"#)).await;
    }
    let (mut events, driver) = kvstore::follow(Arc::clone(&bench.store), prefix);
    let one = bench.operator("one", 2);
    let mut revisions = Vec::new();
    let freed = async {
        while revisions.len() < 30 {
            for event in events.next().await.unwrap() {
                revisions.extend(match event {
                    kvstore::Event::Deleted { revision, .. } => Some(revision),
                    _ => None,
                });
            }
        }
    };
    tokio::select! {
        () = driver => panic!("it ended"),
        done = tokio::time::timeout(ipam::RELEASE_DELAY * 2, freed) => done.unwrap(),
    }
    revisions.dedup();
    assert_eq!(revisions.len(), 30);
    one.stop().await;
}

//! A process that starts from saved rows, while its store has been replaced.

use std::path::Path;

use reflector::{keep_positions, save};
use tokio::time::sleep;

use super::*;

const KEYS: [(&str, &str); 3] = [
    ("cilium/state/nodes/v1/east/late", r#"{"Name":"late","Cluster":"east","ClusterID":1}"#),
    ("cilium/state/identities/v1/id/65537", "k8s:app=a;"),
    ("cilium/state/ip/v1/default/10.1.0.1", r#"{"IP":"10.1.0.1","ID":65537}"#),
];
const MINUTE: Duration = Duration::from_secs(60);

/// One run of a process: it starts from the folder, and leaves its rows there.
async fn run(fake: &Fake, folder: &Path, story: impl AsyncFnOnce(&Bench)) {
    let bench = Bench::new(Arc::new(fake.clone()));
    restore(folder, &bench.nodes.0).unwrap();
    restore(folder, &bench.identities.0).unwrap();
    restore(folder, &bench.ips.0).unwrap();
    let freshness = Freshness::default();
    let positions = keep_positions(folder, freshness.clone());
    let import = Import { health: freshness.store(&cluster(), 15 * MINUTE), ..bench.import() };
    let layout = ClusterIdLayout::Max255;
    let tasks: [Task; 5] = [
        Box::pin(positions),
        Box::pin(import.clone().heartbeat()),
        Box::pin(import.clone().nodes(id(), None, bench.nodes.0.clone())),
        Box::pin(import.clone().identities(id(), layout, bench.identities.0.clone())),
        Box::pin(import.ips(id(), layout, bench.ips.0.clone())),
    ];
    with(tasks, story(&bench)).await;
    save(folder, &bench.nodes.1).unwrap();
    save(folder, &bench.identities.1).unwrap();
    save(folder, &bench.ips.1).unwrap();
}

/// Checks the numbers of nodes, identities and addresses after a minute, and that of the alarms.
async fn check(bench: &Bench, rows: [usize; 3], alarms: usize) {
    sleep(MINUTE).await;
    let found = [bench.nodes.1.snapshot().len(), bench.identities.1.snapshot().len(), bench.ips.1.snapshot().len()];
    assert_eq!((found, bench.alarms.1.snapshot().len()), (rows, alarms));
}

async fn put_all(bench: &Bench) {
    for (key, value) in KEYS {
        bench.put(key, value).await;
    }
    check(bench, [1, 1, 1], 0).await;
}

async fn after_a_first_run() -> (Fake, tempfile::TempDir) {
    let fake = Fake::new();
    let folder = tempfile::tempdir().unwrap();
    run(&fake, folder.path(), put_all).await;
    (fake, folder)
}

/// The first agent at an empty store deleted its routes to all other nodes, and said that it was OK.
#[tokio::test(start_paused = true)]
async fn rows_stay_until_their_writer_is_back_also_through_a_second_restart() {
    for keeps_its_id in [true, false] {
        let (fake, folder) = after_a_first_run().await;
        fake.wipe(keeps_its_id);
        run(&fake, folder.path(), async |bench| check(bench, [1, 1, 1], 3).await).await;
        run(&fake, folder.path(), async |bench| {
            check(bench, [1, 1, 1], 3).await;
            put_all(bench).await;
            assert!(bench.ips.1.snapshot().iter().all(|row| row.origin.source == Source::Kvstore));
        })
        .await;

        // This store is known now, so what it lacks was deleted.
        for (key, _) in KEYS {
            fake.delete(key.into()).await.unwrap();
        }
        run(&fake, folder.path(), async |bench| check(bench, [0, 0, 0], 0).await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_run_at_a_young_store_knows_that_store_too() {
    let fake = Fake::new();
    let folder = tempfile::tempdir().unwrap();
    run(&fake, folder.path(), async |bench| {
        sleep(Duration::from_secs(1)).await;
        for (key, value) in KEYS.into_iter().cycle().take(30) {
            bench.put(key, value).await;
        }
        sleep(Duration::from_secs(1)).await;
    })
    .await;
    fake.wipe(true);
    for _ in 0..5 {
        fake.put("cilium/.heartbeat".into(), "now".into(), None).await.unwrap();
    }
    run(&fake, folder.path(), async |bench| check(bench, [1, 1, 1], 3).await).await;
}

#[tokio::test(start_paused = true)]
async fn what_the_nodes_do_not_write_again_leaves_soon_after_they_are_back() {
    let (fake, folder) = after_a_first_run().await;
    fake.wipe(true);
    run(&fake, folder.path(), async |bench| {
        check(bench, [1, 1, 1], 3).await;
        let (key, node) = KEYS[0];
        bench.put(key, node).await;
        check(bench, [1, 0, 0], 0).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_return_leaves_after_a_lease_of_heartbeats() {
    let (fake, folder) = after_a_first_run().await;
    fake.wipe(true);
    run(&fake, folder.path(), async |bench| {
        check(bench, [1, 1, 1], 3).await;
        for _ in 0..15 {
            assert_eq!(bench.nodes.1.snapshot().len(), 1);
            bench.put("cilium/.heartbeat", "now").await;
            sleep(MINUTE).await;
        }
        check(bench, [0, 0, 0], 0).await;
    })
    .await;
}

/// Regression: the pods of a removed node were backends again, until the last absent node was removed too.
#[tokio::test(start_paused = true)]
async fn the_pods_of_a_removed_node_go_without_waiting_for_other_nodes() {
    let node = |name: &str, host: u8| {
        let address = format!(r#"{{"Type":"InternalIP","IP":"192.0.2.{host}"}}"#);
        format!(r#"{{"Name":"{name}","Cluster":"east","ClusterID":1,"IPAddresses":[{address}]}}"#)
    };
    let node_key = |name: &str| format!("cilium/state/nodes/v1/east/{name}");
    let fill = async |bench: &Bench| {
        for (name, host) in [("lost", 1), ("away", 2), ("before", 3), ("renamed", 3)] {
            bench.put(&node_key(name), &node(name, host)).await;
            for ip in [1, 2].map(|pod| format!("10.1.{host}.{pod}")) {
                let entry = format!(r#"{{"IP":"{ip}","HostIP":"192.0.2.{host}","ID":65537}}"#);
                bench.put(&format!("cilium/state/ip/v1/default/{ip}"), &entry).await;
            }
        }
        check(bench, [4, 0, 6], 0).await;
    };
    let remove = async |bench: &Bench| {
        check(bench, [4, 0, 6], 2).await;
        for (name, addresses) in [("before", 6), ("lost", 4), ("away", 2)] {
            let removed = wire::node::mark_removed(node(name, 99).as_bytes()).unwrap();
            bench.put(&node_key(name), str::from_utf8(&removed).unwrap()).await;
            sleep(Duration::from_secs(2)).await;
            assert_eq!(bench.ips.1.snapshot().len(), addresses, "after {name}");
        }
    };
    let fake = Fake::new();
    let folder = tempfile::tempdir().unwrap();
    run(&fake, folder.path(), fill).await;
    fake.wipe(false);
    run(&fake, folder.path(), remove).await;

    let fake = Fake::new();
    let folder = tempfile::tempdir().unwrap();
    run(&fake, folder.path(), async |bench| {
        fill(bench).await;
        fake.wipe(false);
        remove(bench).await;
    })
    .await;
}

/// Regression: after a second restore, readers waited a lease's time for a node that had been removed after the first.
#[tokio::test(start_paused = true)]
async fn nobody_waits_for_a_node_that_was_removed() {
    let fake = Fake::new();
    let folder = tempfile::tempdir().unwrap();
    run(&fake, folder.path(), async |bench| {
        put_all(bench).await;
        let removed = wire::node::mark_removed(br#"{"Name":"lost","Cluster":"east","ClusterID":1}"#).unwrap();
        bench.put("cilium/state/nodes/v1/east/lost", str::from_utf8(&removed).unwrap()).await;
        check(bench, [1, 1, 1], 0).await;
        fake.wipe(false);
        put_all(bench).await;
    })
    .await;
}

/// Other clusters dropped a global Service as soon as the nodes were back.
#[tokio::test(start_paused = true)]
async fn a_service_stays_until_the_operator_is_back_too() {
    let fake = Fake::new();
    let bench = Bench::new(Arc::new(fake.clone()));
    let import = bench.import();
    let tasks: [Task; 3] = [
        Box::pin(import.clone().heartbeat()),
        Box::pin(import.clone().nodes(id(), None, bench.nodes.0.clone())),
        Box::pin(import.shared(id(), bench.services.0.clone())),
    ];
    let services_after_a_minute = async || {
        sleep(MINUTE).await;
        bench.services.1.snapshot().len()
    };
    with(tasks, async {
        let (key, node) = KEYS[0];
        bench.put(key, node).await;
        let service = r#"{"cluster":"east","namespace":"shop","name":"web","shared":true,"clusterID":1}"#;
        bench.put("cilium/state/services/v1/east/shop/web", service).await;
        assert_eq!(services_after_a_minute().await, 1);

        fake.wipe(false);
        bench.put(key, node).await;
        bench.put("cilium/.heartbeat", "of a snapshot").await;
        sleep(30 * MINUTE).await;
        assert_eq!(services_after_a_minute().await, 1);

        bench.put("cilium/.heartbeat", "now").await;
        assert_eq!(services_after_a_minute().await, 0);
    })
    .await;
}

//! What edits of client files do to the clusters that are followed, and to their stores.

use std::sync::Arc;
use std::time::Duration;

use kvstore::Backend;

use crate::server::{Kind, Server};
use crate::{Bench, etcd_connector, fill, followed, write};

const WATCHES: &str = "etcd_debugging_mvcc_watcher_total";

/// Each edit left a connection and six watches there for ever, and so did the removal.
#[tokio::test]
async fn a_store_has_no_connection_that_nobody_needs() {
    let server = Server::start(Kind::Embedded).await;
    let connect = etcd_connector(kvstore::Options::parse("etcd.qps=0").unwrap());
    {
        let connection = connect(kvstore::EtcdConfig::insecure(server.endpoint())).await.unwrap();
        let store: Arc<dyn Backend> = connection.client.clone();
        fill(&store, "west", 2).await;
    }
    let bench = Bench::start(connect);
    let file = |text: String| std::fs::write(bench.folder.path().join("west"), text).unwrap();
    let mut connections = 0.0;
    for edit in 0..5 {
        file(format!("# edit {edit}\nendpoints:\n- {}\n", server.endpoint()));
        bench.ready(1).await;
        // Long enough for a watch of the directory to tell.
        tokio::time::sleep(Duration::from_millis(200)).await;
        connections = server.metric("causeway_store_connections").await;
    }
    let watches = server.metric(WATCHES).await;
    assert!((1.0..=10.0).contains(&watches), "{watches} watches");
    // Ours is the one that asks.
    assert!((connections - 2.0).abs() < 0.5, "{connections} connections");

    // The same store by another name is another value.
    for host in ["localhost", "127.0.0.1", "localhost"] {
        write(bench.folder.path(), "west", &server.endpoint().replace("127.0.0.1", host));
        tokio::time::sleep(Duration::from_millis(200)).await;
        bench.ready(1).await;
        server.counts(WATCHES, watches).await;
        server.counts("causeway_store_connections", 2.0).await;
    }
    std::fs::remove_file(bench.folder.path().join("west")).unwrap();
    bench.remotes.wait_for(|remotes| remotes.is_empty()).await;
    server.counts(WATCHES, 0.0).await;
    server.counts("causeway_store_connections", 1.0).await;
    bench.tasks.stop(Duration::from_secs(1)).await;
}

/// `endpoint:` for `endpoints:` cut a cluster off, and nothing said so.
#[tokio::test(start_paused = true)]
async fn an_edit_that_cannot_be_used_changes_nothing_and_is_an_alarm() {
    let (.., bench) = followed(|_| {}).await;
    let path = bench.folder.path().join("west");
    let good = std::fs::read_to_string(&path).unwrap();
    let tls = "endpoints: [\"https://west:1\"]\ntrusted-ca-file: /nowhere/ca.crt\n";
    for (text, why) in [
        ("endpoint: [\"http://west:1\"]\n", "endpoint"),
        ("", "is empty"),
        ("endpoi", "no etcd client configuration"),
        (tls, "/nowhere/ca.crt"),
    ] {
        std::fs::write(&path, text).unwrap();
        let told = bench.alarms.wait_for(|alarms| alarms.text().contains(why));
        assert!(
            tokio::time::timeout(Duration::from_secs(60), told).await.is_ok(),
            "{}",
            bench.alarms.snapshot().text()
        );
        // Not so long that the heartbeat, which nobody writes here, counts as stale.
        tokio::time::sleep(Duration::from_secs(12)).await;
        assert_eq!(bench.counts(), [1; 4], "{text:?}");
        let remotes = bench.remotes.snapshot();
        assert!(remotes.iter().all(|row| row.is_ready() && row.failures == 0), "{text:?}: {}", remotes.text());
    }
    std::fs::write(&path, good).unwrap();
    bench.alarms.wait_for(|alarms| alarms.is_empty()).await;
    bench.ready(1).await;
    bench.tasks.stop(Duration::from_secs(1)).await;
}

/// A volume that is gone, or mounted anew, is nobody's wish to leave the mesh.
#[tokio::test(start_paused = true)]
async fn a_directory_that_vanishes_or_comes_back_empty_removes_no_cluster() {
    let (.., bench) = followed(|_| {}).await;
    let (path, away) = (bench.folder.path(), tempfile::tempdir().unwrap());
    let aside = away.path().join("mesh");
    std::fs::rename(path, &aside).unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(bench.alarms.snapshot().text().contains("no cluster is added or removed"));
    std::fs::create_dir(path).unwrap();
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert!(bench.alarms.snapshot().text().contains("another directory than before"));
    assert_eq!(bench.counts(), [1; 4]);
    std::fs::remove_dir(path).unwrap();
    std::fs::rename(&aside, path).unwrap();
    bench.alarms.wait_for(|alarms| alarms.is_empty()).await;
    assert_eq!(bench.counts(), [1; 4]);
    std::fs::remove_file(path.join("west")).unwrap();
    bench.remotes.wait_for(|remotes| remotes.is_empty()).await;
    assert_eq!(bench.counts(), [0; 4]);
    bench.tasks.stop(Duration::from_secs(1)).await;
}

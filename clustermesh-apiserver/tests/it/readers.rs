//! Tests our own readers, as agents of another cluster use them, with two API servers behind one address.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use clustermesh::{Options, ServiceMode, Tables, etcd_connector};
use kvstore::Backend;
use model::{ClusterId, ClusterIdLayout};
use reflector::{Freshness, Metrics};
use runtime::Tasks;
use statedb::{Change, table};
use tables::IpClaim;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::bench::{APISERVER, Bench, SOON, config, dump, kvstore, store};

/// Forwards one address to several servers. `cut` closes the open connections.
async fn balance(listener: TcpListener, servers: Vec<String>, which: Arc<AtomicUsize>, cut: Arc<Notify>) {
    let mut open = JoinSet::new();
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let (server, cut) = (servers[which.load(Ordering::Relaxed)].clone(), Arc::clone(&cut));
        open.spawn(async move {
            let mut server = TcpStream::connect(server).await.unwrap();
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut stream, &mut server) => {}
                () = cut.notified() => {}
            }
        });
    }
}

/// A reader that is sent to another replica finds another store. It waits until that store is
/// complete, and deletes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_meets_another_replica_loses_nothing() {
    let (source, folders) =
        (store(&dump(APISERVER)).await, [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()]);
    let one = Bench::start(config(kvstore(&source), folders[0].path())).await.ready().await;
    let two = Bench::start(config(kvstore(&source), folders[1].path())).await.ready().await;
    let servers = [&one, &two].map(|bench| bench.server.urls()[0].strip_prefix("http://").unwrap().to_owned());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (which, cut, tasks) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()), Tasks::default());
    tasks.spawn("balance", balance(listener, servers.into(), Arc::clone(&which), Arc::clone(&cut)));

    let mesh = tempfile::tempdir().unwrap();
    std::fs::write(mesh.path().join("east"), format!("endpoints: [\"http://{address}\"]\n")).unwrap();
    let (ips, reader) = table::<IpClaim>();
    let (remotes, remote_clusters) = table();
    let tables = Tables {
        nodes: table().0,
        ips,
        identities: table().0,
        global_services: table().0,
        remote_slices: table().0,
        frontends: None,
        remote_clusters: remotes,
        rejected: table().0,
        alarms: table().0,
    };
    let options = Options {
        own: clustermesh::Own {
            name: "west".parse().unwrap(),
            id: ClusterId::try_new(3).unwrap(),
            layout: ClusterIdLayout::Max255,
        },
        connect: etcd_connector(kvstore::Options::default()),
        lease_ttl: Duration::from_secs(900),
        freshness: Freshness::default(),
        metrics: Metrics::unregistered(),
        service_mode: ServiceMode::PreferLegacy,
        trust: clustermesh::Trust::default(),
        guards: Default::default(),
        withdrawal: clustermesh::Withdrawal::default(),
    };
    let (mut changes, forgotten) = (reader.changes(), Arc::new(AtomicUsize::new(0)));
    let count = Arc::clone(&forgotten);
    tasks.spawn("forgotten", async move {
        loop {
            changes.wait().await;
            let deletes = changes.drain().into_iter().filter(|change| matches!(change, Change::Delete(_)));
            count.fetch_add(deletes.count(), Ordering::Relaxed);
        }
    });
    tasks.spawn("clustermesh", clustermesh::run(tasks.clone(), Some(mesh.path().to_owned()), options, tables));
    let seen = async |count: usize| {
        let all = tokio::time::timeout(SOON, reader.wait_for(|rows| rows.len() == count)).await;
        assert!(all.is_ok(), "{}\n{}", reader.snapshot().text(), remote_clusters.snapshot().text());
    };
    seen(15).await;

    which.store(1, Ordering::Relaxed);
    cut.notify_waiters();
    one.stop().await;
    let late = r#"{"IP":"10.2.0.99","Mask":null,"HostIP":"172.18.0.1","ID":138054,"Key":0,"Metadata":""}"#;
    source.put("cilium/state/ip/v1/default/10.2.0.99".into(), late.into(), None).await.unwrap();
    seen(16).await;
    assert_eq!(forgotten.load(Ordering::Relaxed), 0);
    // A real delete is still noticed.
    source.delete("cilium/state/ip/v1/default/10.2.0.99".into()).await.unwrap();
    seen(15).await;
    two.until("a delete is counted", async || forgotten.load(Ordering::Relaxed) == 1).await;
    tasks.stop(Duration::from_secs(5)).await;
    two.stop().await;
}

//! What a server is started with: whose data, and what it serves where.

use std::{os::unix::fs::PermissionsExt, time::Duration};

use kvstore_server::{Config, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::server::{Store, chain, get};

/// Row 43 of the catalogue of bad inputs: a data directory of another cluster.
#[test]
fn who_names_a_cluster_gets_that_one_or_none() {
    let folder = tempfile::tempdir().unwrap();
    let config = |token: Option<&str>| Config {
        data_dir: folder.path().join("data"),
        listen_client_urls: vec!["http://127.0.0.1:0".to_owned()],
        initial_cluster_token: token.map(str::to_owned),
        ..Config::default()
    };
    let start = |token| Server::start(config(token)).map(Server::stop);
    start(Some("east")).unwrap().unwrap();
    start(Some("east")).unwrap().unwrap();
    let refused = chain(&start(Some("west")).map(drop).unwrap_err());
    assert!(refused.contains("data holds a member of cluster ") && refused.contains("\"west\""), "{refused}");
    // A host with another address found its own data refused.
    let moved =
        |token| Config { initial_advertise_peer_urls: vec!["http://192.0.2.9:2380".to_owned()], ..config(token) };
    Server::start(moved(Some("east"))).unwrap().stop().unwrap();
    assert!(Server::start(moved(Some("west"))).is_err());
    // Who names none takes what is there.
    start(None).unwrap().unwrap();
}

/// Where only health and metrics are served, nobody reads or writes keys: no certificate is asked for there.
#[tokio::test(flavor = "multi_thread")]
async fn a_metrics_url_serves_pages_and_no_keys() {
    let port = portpicker::pick_unused_port().expect("a port is free");
    let address = format!("127.0.0.1:{port}");
    let store = Store::start(|config| config.listen_metrics_urls = vec![format!("http://{address}")]);
    assert!(get(&address, "/metrics").await.contains("etcd_server_has_leader "));
    assert!(get(&address, "/health").await.contains(r#""health":"true""#));
    let mut client = etcd_client::Client::connect([format!("http://{address}")], None).await.unwrap();
    assert!(client.put("k", "v", None).await.is_err(), "keys are served where only pages are");
    store.client().await.put("k", "v", None).await.unwrap();
}

/// Who embeds a store makes its users through a socket of its own, before anybody else is served.
#[tokio::test(flavor = "multi_thread")]
async fn until_it_is_open_only_its_owner_is_served() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("root.sock");
    let config = Config {
        data_dir: folder.path().join("data"),
        listen_client_urls: vec!["http://127.0.0.1:0".to_owned()],
        root_socket: Some(socket.clone()),
        ..Config::default()
    };
    let server = tokio::task::spawn_blocking(|| Server::start_closed(config)).await.unwrap().unwrap();
    let address = server.client_urls()[0].strip_prefix("http://").unwrap().to_owned();
    let mut early = tokio::spawn(async move { get(&address, "/health").await });
    let mut owner = tokio::net::UnixStream::connect(&socket).await.unwrap();
    owner.write_all(b"GET /health HTTP/1.1\r\nHost: s\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    owner.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains(r#""health":"true""#), "{answer}");
    assert_eq!(std::fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut early).await.is_err(), "it is served too early");
    server.open();
    assert!(early.await.unwrap().contains(r#""health":"true""#));
}

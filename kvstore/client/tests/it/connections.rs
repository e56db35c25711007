//! How connections are made: certificates of the moment, other endpoints, sockets, and users with passwords.

use std::{os::unix::fs::PermissionsExt, sync::Arc, time::Duration};

use etcd_client::PermissionType;
use kvstore::{Backend, Cause, Etcd, EtcdConfig, HostAlias, Range};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use tokio::net::TcpListener;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        RootCertStore, ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer},
        server::WebPkiClientVerifier,
    },
};

use crate::{
    relay::{self, Seen},
    server::{Kind, Server},
};

const TIMEOUT: Duration = Duration::from_secs(20);

type Ca = CertifiedIssuer<'static, KeyPair>;

fn ca() -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn certificate(ca: &Ca, usage: ExtendedKeyUsagePurpose) -> (rcgen::Certificate, KeyPair) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.extended_key_usages = vec![usage];
    (params.signed_by(&key, ca).unwrap(), key)
}

fn acceptor(ca: &Ca) -> TlsAcceptor {
    let (certificate, key) = certificate(ca, ExtendedKeyUsagePurpose::ServerAuth);
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(ca.der().to_vec())).unwrap();
    let provider = Arc::new(certificates::crypto_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build().unwrap();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let mut config =
        config.with_client_cert_verifier(verifier).with_single_cert(vec![certificate.der().clone()], key).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

async fn until_answered(store: &Etcd) {
    let asked = async {
        while store.range(Range::key("who")).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, asked).await.expect("the store answers in the end");
}

fn authority(server: &Server) -> String {
    server.endpoint().trim_start_matches("http://").to_owned()
}

/// Certificates of a mesh live for hours and are exchanged under the running process. Before, they were read once, and
/// the first reconnect after the old one had ended failed until somebody restarted the agent.
#[tokio::test]
async fn each_handshake_shows_the_certificate_of_the_moment() {
    let server = Server::start(Kind::Embedded).await;
    let (ca, folder, seen) = (ca(), tempfile::tempdir().unwrap(), Arc::new(Seen::default()));
    let write_key = |pem: &str| {
        let path = folder.path().join("client.key");
        std::fs::write(&path, pem).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    };
    let write = || {
        let (certificate, key) = certificate(&ca, ExtendedKeyUsagePurpose::ClientAuth);
        std::fs::write(folder.path().join("client.crt"), certificate.pem()).unwrap();
        write_key(&key.serialize_pem());
        certificate.der().to_vec()
    };
    std::fs::write(folder.path().join("ca.crt"), ca.pem()).unwrap();
    let first = write();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = EtcdConfig {
        endpoints: vec![format!("https://{}", listener.local_addr().unwrap())],
        trusted_ca_file: Some(folder.path().join("ca.crt")),
        cert_file: Some(folder.path().join("client.crt")),
        key_file: Some(folder.path().join("client.key")),
        ..EtcdConfig::default()
    };
    let story = async {
        let store = Etcd::connect(&config, false).unwrap();
        until_answered(&store).await;
        let second = write();
        until_answered(&store).await;
        assert_eq!(*seen.certificates.lock(), std::slice::from_ref(&first), "no new connection for new files");
        seen.cut();
        until_answered(&store).await;
        assert_eq!(seen.certificates.lock().last(), Some(&second));
        // Between two files of an exchange they do not belong together.
        write_key(&KeyPair::generate().unwrap().serialize_pem());
        seen.cut();
        until_answered(&store).await;
        assert_eq!(seen.certificates.lock().last(), Some(&second), "those of before are good enough");
        assert!(seen.certificates.lock().len() >= 3);
    };
    tokio::select! {
        () = relay::tls(listener, acceptor(&ca), authority(&server), Arc::clone(&seen)) => panic!("the relay ended"),
        () = story => {}
    }
}

/// As clusters of a mesh find one another without DNS; the first address is nobody's.
#[tokio::test]
async fn a_name_that_no_server_knows_is_reached_by_its_alias() {
    let server = Server::start(Kind::Embedded).await;
    let port = server.endpoint().rsplit_once(':').unwrap().1.to_owned();
    let alias = HostAlias {
        hostname: "west.mesh.cilium.io".to_owned(),
        ips: vec!["127.0.0.9".parse().unwrap(), "127.0.0.1".parse().unwrap()],
    };
    let endpoints = vec![format!("http://west.mesh.cilium.io:{port}")];
    let config = EtcdConfig { endpoints, cilium_host_aliases: vec![alias], ..EtcdConfig::default() };
    Etcd::connect(&config, false).unwrap().put("who".into(), "x".into(), None).await.unwrap();
}

/// As the chart's store is found, which moves to another node.
#[tokio::test]
async fn a_store_is_reached_where_its_address_file_says_now() {
    let server = Server::start(Kind::Embedded).await;
    let port = server.endpoint().rsplit_once(':').unwrap().1.to_owned();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("store.address");
    let config =
        EtcdConfig { address_file: Some(file.clone()), ..EtcdConfig::insecure(format!("http://store:{port}")) };
    let etcd = Etcd::connect(&config, false).unwrap();
    let put = async || etcd.put("who".into(), "x".into(), None).await.map_err(|error| error.full());
    assert!(put().await.unwrap_err().contains("has not told its address"));
    std::fs::write(&file, "127.0.0.9").unwrap();
    assert!(put().await.unwrap_err().contains("refused"));
    std::fs::write(&file, "127.0.0.1 store").unwrap();
    assert!(put().await.unwrap_err().contains("must have IP addresses"));
    std::fs::write(&file, "127.0.0.9\r\n127.0.0.1\n127.0.0.8\n").unwrap();
    put().await.unwrap();

    std::fs::remove_file(&file).unwrap();
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    put().await.expect("without a better address, the connection stays");
    // Regression: after a restore, clients stayed with members that had not heard of it.
    std::fs::write(&file, "127.0.0.9").unwrap();
    let leaving = async {
        while !put().await.is_err_and(|error| error.contains("refused")) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), leaving).await.expect("the client leaves the former address");
}

/// With a balancer each endpoint got its share of the requests, and a dead one failed them.
#[tokio::test]
async fn a_dead_endpoint_fails_no_request() {
    for _ in 0..4 {
        let server = Server::start(Kind::Embedded).await;
        let dead = Server::stopped(Kind::Embedded).endpoint();
        let config = EtcdConfig { endpoints: vec![dead, server.endpoint()], ..EtcdConfig::default() };
        let store = Etcd::connect(&config, false).unwrap();
        for _ in 0..20 {
            store.put("who".into(), "x".into(), None).await.unwrap();
        }
    }
}

/// With its URL.
fn member_without_a_leader(folder: &std::path::Path) -> (kvstore_server::Server, String) {
    let [url, own, absent] = [(); 3].map(|()| Server::stopped(Kind::Embedded).endpoint());
    let mut lonely = kvstore_server::Config {
        data_dir: folder.join("data"),
        listen_client_urls: vec![url.clone()],
        initial_advertise_peer_urls: vec![own.clone()],
        ..kvstore_server::Config::default()
    };
    lonely.replication.initial_cluster = vec![(lonely.name.clone(), own), ("absent".to_owned(), absent)];
    (kvstore_server::Server::start(lonely).unwrap(), url)
}

#[tokio::test]
async fn a_member_without_a_leader_is_left_after_one_refusal() {
    let (healthy, folder) = (Server::start(Kind::Embedded).await, tempfile::tempdir().unwrap());
    let (_lonely, url) = member_without_a_leader(folder.path());
    let config = EtcdConfig { endpoints: vec![url, healthy.endpoint()], ..EtcdConfig::default() };
    loop {
        // The order of the endpoints is another one each time.
        let store = Etcd::connect(&config, false).unwrap();
        if let Err(error) = store.put("who".into(), "x".into(), None).await {
            assert!(matches!(error.cause, Cause::Unavailable(_)), "{error:?}");
            store.put("who".into(), "x".into(), None).await.unwrap();
            break;
        }
    }
}

/// In cilium/cilium#42977 such a member answered lists and refused watches, so that all agents listed in a loop.
#[tokio::test]
async fn a_member_without_a_leader_is_not_listed_and_seldom_asked() {
    let folder = tempfile::tempdir().unwrap();
    let (_lonely, url) = member_without_a_leader(folder.path());
    let store = Etcd::connect(&EtcdConfig::insecure(url), false).unwrap();
    let client = kvstore::Client::new(Arc::new(store), kvstore::ClientOptions::default());
    let mut following = kvstore::Following::new(client.clone(), "p/");
    assert!(tokio::time::timeout(Duration::from_secs(3), following.next()).await.is_err(), "it was listed");
    let status = client.connection_status();
    assert!(status.last_success.is_none() && status.requests < 12, "{status:?}");
}

#[tokio::test]
async fn a_server_that_takes_connections_and_says_nothing_is_left_for_the_next() {
    let (server, seen) = (Server::start(Kind::Embedded).await, Arc::new(Seen::default()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = EtcdConfig {
        endpoints: vec![format!("http://{}", listener.local_addr().unwrap()), server.endpoint()],
        keep_alive_time: Some(Duration::from_millis(300)),
        keep_alive_timeout: Some(Duration::from_millis(300)),
        ..EtcdConfig::default()
    };
    let story = async {
        while seen.connections() == 0 {
            // The order of the endpoints is another one each time.
            until_answered(&Etcd::connect(&config, false).unwrap()).await;
        }
    };
    tokio::select! {
        () = relay::silent(listener, Arc::clone(&seen)) => panic!("it ended"),
        () = story => {}
    }
}

#[tokio::test]
async fn names_and_sockets_are_endpoints_too() {
    let (server, folder) = (Server::start(Kind::Embedded).await, tempfile::tempdir().unwrap());
    let (path, seen) = (folder.path().join("etcd.sock"), Arc::new(Seen::default()));
    let story = async {
        let by_name = server.endpoint().replace("127.0.0.1", "localhost");
        until_answered(&Etcd::connect(&EtcdConfig::insecure(by_name), false).unwrap()).await;
        let socket = EtcdConfig::insecure(format!("unix://{}", path.display()));
        let store = Etcd::connect(&socket, false).unwrap();
        until_answered(&store).await;
        assert_eq!(seen.connections(), 1);
        seen.cut();
        until_answered(&store).await;
        assert_eq!(seen.connections(), 2);
    };
    tokio::select! {
        () = relay::unix(&path, authority(&server), Arc::clone(&seen)) => panic!("the relay ended"),
        () = story => {}
    }
}

/// An agent starts with the store down, also where it has to log in; and what a server forgets in a restart, tokens
/// first of all, it is told again.
#[tokio::test]
async fn a_user_may_come_before_its_server_and_outlives_its_tokens() {
    let mut server = Server::stopped(Kind::Embedded);
    let user = |name: &str| EtcdConfig {
        username: Some(name.to_owned()),
        password: Some("secret".to_owned()),
        ..EtcdConfig::insecure(server.endpoint())
    };
    let (agent, root) = (user("agent"), user("root"));
    let store = Etcd::connect(&agent, false).unwrap();
    let error = store.range(Range::key("who")).await.unwrap_err();
    assert!(matches!(error.cause, Cause::Unavailable(_)), "{error:?}");
    server.run().await;
    // Before anybody is asked for a password, it does no harm to have one.
    until_answered(&store).await;
    let mut admin = kvstore::etcd_client(&EtcdConfig::insecure(server.endpoint())).await.unwrap().auth_client();
    for name in ["root", "agent"] {
        admin.user_add(name, "secret", None).await.unwrap();
        admin.role_add(name).await.unwrap();
        admin.user_grant_role(name, name).await.unwrap();
    }
    let all = etcd_client::Permission::new(PermissionType::Readwrite, "who");
    admin.role_grant_permission("agent", all).await.unwrap();
    admin.auth_enable().await.unwrap();
    until_answered(&store).await;
    let error = store.range(Range::key("other")).await.unwrap_err();
    assert!(matches!(error.cause, Cause::PermissionDenied(_)), "{error:?}");
    let stranger = Etcd::connect(&EtcdConfig::insecure(server.endpoint()), false).unwrap();
    assert!(stranger.range(Range::key("who")).await.is_err());
    until_answered(&Etcd::connect(&root, false).unwrap()).await;
    server.kill();
    server.run_unasked();
    until_answered(&store).await;
    let wrong = EtcdConfig { password: Some("other".to_owned()), ..agent };
    let error = Etcd::connect(&wrong, false).unwrap().range(Range::key("who")).await.unwrap_err();
    assert!(error.to_string().contains("reading") && !error.is_retryable(), "{error:?}");
}

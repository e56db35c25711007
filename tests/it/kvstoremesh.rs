//! Tests Cilium's kvstoremesh and ours between two embedded stores, over TLS and with the users and roles of
//! `etcdinit`. They must write the same copy that Cilium's kvstoremesh wrote between two etcd servers, and must not be
//! able to read more than they are permitted. `cargo xtask interop` builds Cilium's program, which takes minutes.

mod ours;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_client::{Certificate, Client, ConnectOptions, GetOptions, Identity, Permission, TlsOptions, UserAddOptions};
use testbed::Binaries;

use crate::child::Child;

/// The keys that Cilium 1.20.2 wrote for cluster east, and its kvstoremesh's copy of them.
pub(crate) const SOURCE: &str = include_str!("../../state/wire/testdata/apiserver-mode.txt");
const MIRROR: &str = include_str!("../../state/wire/testdata/kvstoremesh-mirror.txt");
/// The Kubernetes objects from which the first dump was created, as far as they can be reconstructed.
const OBJECTS: &str = include_str!("../../clustermesh-apiserver/tests/it/east.yaml");
const WITHIN: Duration = Duration::from_secs(60);

/// Creates certificates for this machine.
pub(crate) struct Authority(testbed::Authority, PathBuf);

/// A store that requires client certificates.
struct Store {
    process: Child,
    port: u16,
    dir: PathBuf,
}

// === impl Authority ===

impl Authority {
    pub(crate) fn new(dir: &Path) -> Self {
        Self(testbed::Authority::new(dir, vec!["127.0.0.1".to_owned()]).unwrap(), dir.to_owned())
    }

    /// Creates a certificate for a name; returns the paths of certificate and key.
    pub(crate) fn issue(&self, name: &str) -> (PathBuf, PathBuf) {
        self.0.issue(name).unwrap()
    }

    pub(crate) fn path(&self) -> PathBuf {
        testbed::authority_file(&self.1)
    }

    /// Writes an etcd client configuration in Cilium's format.
    pub(crate) fn client_file(&self, path: &Path, port: u16, name: &str) {
        self.issue(name);
        testbed::client_file(path, &format!("https://127.0.0.1:{port}"), &self.1, name).unwrap();
    }
}

// === impl Store ===

impl Store {
    fn start(authority: &Authority, dir: PathBuf) -> Self {
        std::fs::create_dir_all(&dir).unwrap();
        let port = free_port();
        let process = Self::spawn(authority, &dir, port);
        Self { process, port, dir }
    }

    fn spawn(authority: &Authority, dir: &Path, port: u16) -> Child {
        let (cert, key) = authority.issue("server");
        let mut command = Command::new(Binaries::beside_us().unwrap().causeway);
        command
            .args(["kvstore", "serve", "--client-cert-auth"])
            .arg(format!("--data-dir={}", dir.join("data").display()))
            .arg(format!("--listen-client-urls=https://127.0.0.1:{port}"))
            .arg(format!("--cert-file={}", cert.display()))
            .arg(format!("--key-file={}", key.display()))
            .arg(format!("--trusted-ca-file={}", authority.path().display()));
        Child::start(&mut command, &dir.join("log"))
    }

    fn crash_and_start(&mut self, authority: &Authority) {
        self.process.kill();
        self.process = Self::spawn(authority, &self.dir, self.port);
    }

    async fn client(&self, authority: &Authority, name: &str) -> Client {
        let (cert, key) = authority.issue(name);
        let read = |path: &Path| std::fs::read(path).unwrap();
        let tls = TlsOptions::new()
            .ca_certificate(Certificate::from_pem(read(&authority.path())))
            .identity(Identity::from_pem(read(&cert), read(&key)));
        let began = Instant::now();
        loop {
            let options = ConnectOptions::new().with_tls(tls.clone());
            if let Ok(mut client) = Client::connect([format!("https://127.0.0.1:{}", self.port)], Some(options)).await
                && client.get("cilium/.heartbeat", None).await.is_ok()
            {
                return client;
            }
            assert!(began.elapsed() < WITHIN, "{}", std::fs::read_to_string(self.dir.join("log")).unwrap());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

pub(crate) fn free_port() -> u16 {
    portpicker::pick_unused_port().expect("a port is free")
}

/// How a value of a dump begins that is not text.
const BINARY: &str = "b64:";

/// The bytes of a value of a dump.
pub(crate) fn bytes(value: String) -> Vec<u8> {
    value.strip_prefix(BINARY).map_or_else(|| value.clone().into(), |text| BASE64_STANDARD.decode(text).unwrap())
}

/// Parses the keys and values of a dump. Binary values stay in base64.
pub(crate) fn dump(text: &str) -> BTreeMap<String, String> {
    let blocks = text.split("\n\n").filter_map(|block| {
        let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        Some((field("key ")?.to_owned(), field("value ")?.to_owned()))
    });
    blocks.collect()
}

/// Creates the users and roles of Cilium's `etcdinit`, and then enables authentication.
async fn etcdinit(client: &mut Client, cluster: &str) {
    let local = [".heartbeat", "cache/", "cluster-config/", "synced/"].map(|path| format!("cilium/{path}"));
    let remote = ["cilium/.heartbeat".to_owned(), "cilium/state/".to_owned(), format!("cilium/synced/{cluster}/")];
    for (role, prefixes) in [("local", &local[..]), ("remote", &remote[..])] {
        client.role_add(role).await.unwrap();
        for prefix in prefixes {
            client.role_grant_permission(role, Permission::read(prefix.as_str()).with_prefix()).await.unwrap();
        }
    }
    let config = Permission::read(format!("cilium/cluster-config/{cluster}"));
    client.role_grant_permission("remote", config).await.unwrap();
    let admin = format!("admin-{cluster}");
    for (user, role) in [("root", "root"), (admin.as_str(), "root"), ("remote", "remote")] {
        client.user_add(user, "", Some(UserAddOptions::new().with_no_pwd())).await.unwrap();
        client.user_grant_role(user, role).await.unwrap();
    }
    client.auth_enable().await.unwrap();
}

/// Requests a page from this machine; returns the response with its header.
pub(crate) fn page(port: u16, path: &str) -> std::io::Result<String> {
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", port))?;
    let mut answer = String::new();
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: k\r\nConnection: close\r\n\r\n").as_bytes())?;
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

fn is_ready(port: u16) -> bool {
    page(port, "/readyz").is_ok_and(|answer| answer.starts_with("HTTP/1.1 200"))
}

/// Returns the path of Cilium's program, if it was built.
fn stock() -> PathBuf {
    crate::interop::peer::slow_binary("clustermesh-apiserver")
}

/// Starts the kvstoremesh of cluster west and waits until it is ready. It copies the clusters in `mesh` into the store
/// of `local.yaml`.
async fn mirror(program: &Path, words: &[&str], dir: &Path, log: &Path) -> Child {
    let health = free_port();
    let mut command = Command::new(program);
    command
        .args(words)
        .args(["--cluster-name=west", "--cluster-id=1", "--enable-heartbeat"])
        .arg(format!("--kvstore-opt=etcd.config={}", dir.join("local.yaml").display()))
        .arg(format!("--clustermesh-config={}", dir.join("mesh").display()))
        .arg(format!("--health-port={health}"))
        .arg(format!("--api-serve-addr=127.0.0.1:{}", free_port()));
    let mirror = Child::start(&mut command, log);
    let began = Instant::now();
    while !is_ready(health) {
        let said = std::fs::read_to_string(log).unwrap_or_default();
        assert!(began.elapsed() < WITHIN, "it does not become ready: {said}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    mirror
}

async fn mirrored(client: &mut Client) -> BTreeMap<String, String> {
    let answer = client.get("cilium/cache/", Some(GetOptions::new().with_prefix())).await.unwrap();
    let encoded = |bytes: &[u8]| format!("{BINARY}{}", BASE64_STANDARD.encode(bytes));
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| encoded(bytes));
    answer.kvs().iter().map(|kv| (text(kv.key()), text(kv.value()))).collect()
}

/// Prepares an API server. The caller adds what to export. Returns the command, its port and its health port.
fn api_server(authority: &Authority, dir: &Path, name: &str, id: u8) -> (Command, u16, u16) {
    let ((cert, key), port, health) = (authority.issue("server"), free_port(), free_port());
    let mut command = Command::new(Binaries::beside_us().unwrap().causeway);
    command
        .args(["clustermesh-apiserver", "clustermesh", "--health-address=127.0.0.1"])
        .args([format!("--cluster-name={name}"), format!("--cluster-id={id}")])
        .arg(format!("--listen-client-urls=https://127.0.0.1:{port}"))
        .arg(format!("--cert-file={}", cert.display()))
        .arg(format!("--key-file={}", key.display()))
        .arg(format!("--trusted-ca-file={}", authority.path().display()))
        .arg(format!("--state-dir={}", dir.join("run").display()))
        .arg(format!("--health-port={health}"));
    (command, port, health)
}

/// Exports the objects of the dump with our API server, and copies them with Cilium's mirror.
#[test]
#[ignore = "needs --long: Cilium's clustermesh-apiserver takes minutes to build"]
fn stock_kvstoremesh_mirrors_what_our_api_server_makes_of_objects() {
    crate::without_mesh(async {
        let program = stock();
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new(dir.path());
        let west = Store::start(&authority, dir.path().join("west"));
        let mut local = west.client(&authority, "root").await;
        etcdinit(&mut local, "west").await;
        for folder in ["mesh", "objects"] {
            std::fs::create_dir(dir.path().join(folder)).unwrap();
        }
        std::fs::write(dir.path().join("objects/east.yaml"), OBJECTS).unwrap();
        let (mut command, port, _) = api_server(&authority, dir.path(), "east", 2);
        command
            .arg("--clustermesh-enable-mcs-api")
            .arg(format!("--k8s-manifests={}", dir.path().join("objects").display()));
        let _east = Child::start(&mut command, &dir.path().join("east.log"));
        authority.client_file(&dir.path().join("mesh/east"), port, "remote");
        authority.client_file(&dir.path().join("local.yaml"), west.port, "admin-west");
        let _mirror = mirror(&program, &STOCK, dir.path(), &dir.path().join("kvstoremesh.log")).await;

        let found = mirrored(&mut local).await;
        let is_slice = |key: &String| key.contains("/endpointslices/");
        assert_eq!(found.keys().filter(|key| is_slice(key)).count(), 9);
        // Do not compare slices, which other programs compress differently, nor one export whose ports in the dump
        // differ from its Service.
        let is_compared = |key: &String| {
            key.starts_with("cilium/cache/")
                && !is_slice(key)
                && !key.ends_with("/serviceexports/v1/east/default/svc-2")
        };
        let wanted: BTreeMap<_, _> = dump(MIRROR).into_iter().filter(|(key, _)| is_compared(key)).collect();
        assert!(wanted.len() >= 28, "{} keys are compared", wanted.len());
        let found: BTreeMap<_, _> = found.into_iter().filter(|(key, _)| is_compared(key)).collect();
        assert_eq!(found, wanted);
    });
}

#[test]
fn an_api_server_mirrors_other_clusters_into_its_own_store() {
    crate::without_mesh(async {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new(dir.path());
        let east = Store::start(&authority, dir.path().join("east"));
        let mut root = east.client(&authority, "root").await;
        for (key, value) in dump(SOURCE) {
            root.put(key, bytes(value), None).await.unwrap();
        }
        for folder in ["mesh", "objects", "west"] {
            std::fs::create_dir(dir.path().join(folder)).unwrap();
        }
        authority.client_file(&dir.path().join("mesh/east"), east.port, "anybody");
        let (mut command, port, health) = api_server(&authority, dir.path(), "west", 1);
        command
            .arg("--kvstoremesh")
            .arg(format!("--clustermesh-config={}", dir.path().join("mesh").display()))
            .arg(format!("--api-serve-addr=127.0.0.1:{}", free_port()))
            .arg(format!("--k8s-manifests={}", dir.path().join("objects").display()));
        let process = Child::start(&mut command, &dir.path().join("west/log"));
        let west = Store { process, port, dir: dir.path().join("west") };
        let mut agent = west.client(&authority, "local-west").await;
        let began = Instant::now();
        while !is_ready(health) {
            assert!(began.elapsed() < WITHIN, "{}", std::fs::read_to_string(dir.path().join("west/log")).unwrap());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let is_copy = |(key, _): &(String, String)| key.starts_with("cilium/cache/");
        let wanted: BTreeMap<_, _> = dump(MIRROR).into_iter().filter(is_copy).collect();
        assert_eq!(mirrored(&mut agent).await, wanted, "as the process kvstoremesh does it");
        let state = agent.get("cilium/state/", Some(GetOptions::new().with_prefix())).await;
        assert!(
            state.unwrap_err().to_string().contains("permission denied"),
            "agents have the state from their own store"
        );
    });
}

/// Additional options for Cilium's program.
const STOCK: [&str; 3] = ["kvstoremesh", "--enable-gops=false", "--shell-sock-path="];

#[test]
#[ignore = "needs --long: Cilium's clustermesh-apiserver takes minutes to build"]
fn stock_kvstoremesh_mirrors_over_tls_what_its_user_may_read() {
    mirrors_over_tls(&stock(), &STOCK);
}

#[test]
fn our_kvstoremesh_mirrors_over_tls_what_its_user_may_read() {
    let ours = Binaries::beside_us().unwrap().causeway;
    mirrors_over_tls(&ours, &["clustermesh-apiserver", "kvstoremesh", "--health-address=127.0.0.1"]);
}

fn mirrors_over_tls(program: &Path, words: &[&str]) {
    crate::without_mesh(async {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new(dir.path());
        let mut east = Store::start(&authority, dir.path().join("east"));
        let west = Store::start(&authority, dir.path().join("west"));
        let (mut root, mut local) = (east.client(&authority, "root").await, west.client(&authority, "root").await);
        etcdinit(&mut root, "east").await;
        etcdinit(&mut local, "west").await;
        for (key, value) in dump(SOURCE) {
            root.put(key, bytes(value), None).await.unwrap();
        }
        root.put("cilium/not-granted", "secret", None).await.unwrap();

        std::fs::create_dir(dir.path().join("mesh")).unwrap();
        authority.client_file(&dir.path().join("mesh/east"), east.port, "remote");
        authority.client_file(&dir.path().join("local.yaml"), west.port, "admin-west");
        let log = dir.path().join("kvstoremesh.log");
        let _mirror = mirror(program, words, dir.path(), &log).await;
        let said = || std::fs::read_to_string(&log).unwrap_or_default();
        let wanted: BTreeMap<_, _> =
            dump(MIRROR).into_iter().filter(|(key, _)| key.starts_with("cilium/cache/")).collect();
        assert!(wanted.len() >= 30, "{} keys are compared", wanted.len());
        assert_eq!(mirrored(&mut local).await, wanted);

        // The user must not be able to read anything else, or to write.
        let mut remote = east.client(&authority, "remote").await;
        for refused in [
            remote.get("cilium/not-granted", None).await.map(drop),
            remote.get("cilium/", Some(GetOptions::new().with_prefix())).await.map(drop),
            remote.put("cilium/state/nodes/v1/east/mine", "", None).await.map(drop),
        ] {
            assert!(refused.unwrap_err().to_string().contains("etcdserver: permission denied"));
        }

        // Restart the source. Later changes must be copied, too.
        east.crash_and_start(&authority);
        let mut root = east.client(&authority, "root").await;
        let late = r#"{"Name":"late","Cluster":"east","ClusterID":2}"#;
        root.put("cilium/state/nodes/v1/east/late", late, None).await.unwrap();
        let began = Instant::now();
        while !mirrored(&mut local).await.contains_key("cilium/cache/nodes/v1/east/late") {
            assert!(began.elapsed() < WITHIN, "the new node is not mirrored: {}", said());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(mirrored(&mut local).await.len(), wanted.len() + 1);
    });
}

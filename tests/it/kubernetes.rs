//! Runs a real kube-apiserver on the embedded store. Objects are created, watched, listed in pages and updated while
//! the store, or its leader, is killed and restarted. Nothing may be lost.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use testbed::{Binaries, wait_until};

use crate::child::Child;
use crate::interop::peer::slow_binary;
use crate::kvstoremesh::page;

const TOKEN: &str = "trial";

#[derive(Clone, Copy, Debug)]
enum Kind {
    Embedded,
    Etcd,
}

fn free_port() -> u16 {
    portpicker::pick_unused_port().expect("a port is free")
}

fn store(kind: Kind, port: u16, dir: &Path) -> Child {
    let (url, peer_url) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", free_port()));
    let mut words: Vec<String> = match kind {
        Kind::Embedded => vec!["kvstore".to_owned(), "serve".to_owned()],
        Kind::Etcd => vec!["--log-level=error".to_owned()],
    };
    words.extend([
        format!("--data-dir={}", dir.join("data").display()),
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        format!("--listen-peer-urls={peer_url}"),
        format!("--initial-advertise-peer-urls={peer_url}"),
        format!("--initial-cluster=default={peer_url}"),
    ]);
    let program = match kind {
        Kind::Embedded => Binaries::beside_us().unwrap().causeway,
        Kind::Etcd => slow_binary("etcd-3.6.16"),
    };
    Child::start(Command::new(program).args(&words), &dir.join("store.log"))
}

/// One of several members, each with a port for clients and one for peers.
fn member(at: usize, ports: &[[u16; 2]], dir: &Path) -> Child {
    let all: Vec<_> = (0..).zip(ports).map(|(at, [_, peer])| format!("m{at}=http://127.0.0.1:{peer}")).collect();
    let words = [
        "kvstore".to_owned(),
        "serve".to_owned(),
        format!("--name=m{at}"),
        format!("--data-dir={}/m{at}", dir.display()),
        format!("--listen-client-urls=http://127.0.0.1:{}", ports[at][0]),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", ports[at][1]),
        format!("--initial-cluster={}", all.join(",")),
    ];
    Child::start(Command::new(Binaries::beside_us().unwrap().causeway).args(&words), &dir.join("store.log"))
}

/// Waits for a member that leads and has reached the revision.
fn leader(ports: &[[u16; 2]], revision: u64) -> usize {
    let leads = |[port, _]: &[u16; 2]| {
        let metrics = page(*port, "/metrics").unwrap_or_default();
        let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
        value("etcd_server_is_leader") == Some(1) && value("etcd_debugging_mvcc_current_revision") >= Some(revision)
    };
    let find = || ports.iter().position(leads).ok_or_else(|| anyhow::anyhow!("no leader is at revision {revision}"));
    wait_until("the store goes on", Duration::from_secs(120), find).unwrap()
}

fn api_server(port: u16, stores: &[u16], dir: &Path) -> Child {
    let stores: Vec<_> = stores.iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    // The server creates this key for its own certificate before it reads the key for signing tokens.
    let key = dir.join("certificates/apiserver.key");
    let tokens = dir.join("tokens");
    std::fs::write(&tokens, format!("{TOKEN},admin,1,\"system:masters\"\n")).unwrap();
    let words = [
        format!("--etcd-servers={}", stores.join(",")),
        format!("--secure-port={port}"),
        "--bind-address=127.0.0.1".to_owned(),
        "--advertise-address=127.0.0.1".to_owned(),
        "--endpoint-reconciler-type=none".to_owned(),
        format!("--cert-dir={}", dir.join("certificates").display()),
        format!("--token-auth-file={}", tokens.display()),
        format!("--service-account-key-file={}", key.display()),
        format!("--service-account-signing-key-file={}", key.display()),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        "--service-cluster-ip-range=10.96.0.0/16".to_owned(),
    ];
    Child::start(Command::new(slow_binary("kube-apiserver")).args(&words), &dir.join("api-server.log"))
}

fn client(port: u16) -> std::process::Child {
    Command::new(slow_binary("kube-client"))
        .args([format!("--server=https://127.0.0.1:{port}"), format!("--token={TOKEN}")])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Runs the client against one kind of store; returns its measurements.
fn trial(kind: Kind) -> String {
    let dir = tempfile::tempdir().unwrap();
    let (store_port, port) = (free_port(), free_port());
    let mut running = store(kind, store_port, dir.path());
    let _api_server = api_server(port, &[store_port], dir.path());
    let mut client = client(port);
    let (mut figures, mut killed) = (String::new(), false);
    for line in BufReader::new(client.stdout.take().unwrap()).lines().map_while(Result::ok) {
        if line.starts_with("half of the objects") {
            running.kill();
            std::thread::sleep(Duration::from_millis(500));
            running = store(kind, store_port, dir.path());
            killed = true;
        } else {
            figures = line;
        }
    }
    let ended = client.wait_with_output().unwrap();
    let log = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap_or_default();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(
        ended.status.success() && killed,
        "{said}\nAPI server: {}\nstore: {}",
        log("api-server.log").lines().rev().take(20).collect::<Vec<_>>().join("\n"),
        log("store.log").lines().rev().take(20).collect::<Vec<_>>().join("\n")
    );
    figures
}

#[test]
#[ignore = "needs --long: kube-apiserver takes minutes to build"]
fn a_kubernetes_api_server_loses_nothing_when_its_store_is_killed() {
    let _shared = crate::share_machine();
    let began = Instant::now();
    for kind in [Kind::Etcd, Kind::Embedded] {
        println!("kube-apiserver on {kind:?}: {}", trial(kind));
    }
    println!("{:.0} s", began.elapsed().as_secs_f64());
}

#[test]
#[ignore = "needs --long: kube-apiserver takes minutes to build"]
fn a_kubernetes_api_server_loses_nothing_through_ten_leaders() {
    let _shared = crate::share_machine();
    let (dir, port, ports) = (tempfile::tempdir().unwrap(), free_port(), [(); 3].map(|()| [free_port(), free_port()]));
    let mut members = [0, 1, 2].map(|at| member(at, &ports, dir.path()));
    let _api_server = api_server(port, &ports.map(|[clients, _]| clients), dir.path());
    let client = client(port);
    // The client creates and updates 5,000 objects.
    for revision in (1..=10).map(|change| change * 900) {
        let at = leader(&ports, revision);
        members[at].kill();
        leader(&ports, revision);
        members[at] = member(at, &ports, dir.path());
    }
    let ended = client.wait_with_output().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    println!("{}", String::from_utf8_lossy(&ended.stdout));
}

/// The tests of Kubernetes' package that talks to etcd, unchanged. Each starts a store of its own.
#[test]
#[ignore = "needs --long: Kubernetes' storage tests take minutes to build"]
fn kubernetes_own_storage_tests_pass() {
    let _shared = crate::share_machine();
    let store = format!("{} kvstore serve", Binaries::beside_us().unwrap().causeway.display());
    let output = Command::new(slow_binary("kubernetes-storage.test"))
        .arg("-test.v")
        .env("STORE_COMMAND", store)
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let count = |word| printed.lines().filter(|line| line.starts_with(word)).count();
    println!("{} passed, {} skipped", count("--- PASS"), count("--- SKIP"));
    assert!(output.status.success() && count("--- PASS") >= 70, "{printed}{}", String::from_utf8_lossy(&output.stderr));
}

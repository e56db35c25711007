//! Runs a real kube-apiserver on the embedded store. Objects are created, watched, listed in pages and updated while
//! the store is killed and restarted. Nothing may be lost.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use testbed::Binaries;

use crate::interop::peer::slow_binary;

const TOKEN: &str = "trial";

/// A process that is killed when dropped.
struct Process(Child);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Embedded,
    Etcd,
}

// === impl Process ===

impl Process {
    fn start(program: &Path, words: &[String], log: &Path) -> Self {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(log).unwrap();
        let child = Command::new(program).args(words).stdout(log.try_clone().unwrap()).stderr(log).spawn();
        Self(child.unwrap())
    }

    fn kill(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

fn free_port() -> u16 {
    portpicker::pick_unused_port().expect("a port is free")
}

fn store(kind: Kind, port: u16, dir: &Path) -> Process {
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
    Process::start(&program, &words, &dir.join("store.log"))
}

fn api_server(port: u16, store: u16, dir: &Path) -> Process {
    // The server creates this key for its own certificate before it reads the key for signing tokens.
    let key = dir.join("certificates/apiserver.key");
    let tokens = dir.join("tokens");
    std::fs::write(&tokens, format!("{TOKEN},admin,1,\"system:masters\"\n")).unwrap();
    let words = [
        format!("--etcd-servers=http://127.0.0.1:{store}"),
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
    Process::start(&slow_binary("kube-apiserver"), &words, &dir.join("api-server.log"))
}

/// Runs the client against one kind of store; returns its measurements.
fn trial(kind: Kind) -> String {
    let dir = tempfile::tempdir().unwrap();
    let (store_port, port) = (free_port(), free_port());
    let mut running = store(kind, store_port, dir.path());
    let _api_server = api_server(port, store_port, dir.path());
    let mut client = Command::new(slow_binary("kube-client"))
        .args([format!("--server=https://127.0.0.1:{port}"), format!("--token={TOKEN}")])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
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

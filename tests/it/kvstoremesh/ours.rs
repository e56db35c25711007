//! Tests our kvstoremesh between Cilium programs. It copies what Cilium's kvstoremesh has copied, and Cilium's
//! remote-cluster code must see the same data as in the cluster itself.
//!
//! ```text
//!   east ──stock kvstoremesh──> north's store ──ours──> west's store ──stock agent of west
//!     └───────────────────────────────────────────────────────────────another one, to compare
//! ```

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::{Client, GetOptions};
use testbed::Binaries;

use super::{SOURCE, WITHIN, dump, free_port, is_ready};
use crate::child::Child;
use crate::interop::peer::{self, Peer};

/// A false address that Cilium's agents accept from a remote cluster, because its identity is that of the world.
const BELIEVED: &str = "10.9.9.8";

/// False data from east about addresses and identities of others. Cilium's mirrors copy all of it.
const ATTACKS: [(&str, &str); 4] = [
    ("cilium/state/ip/v1/default/10.9.9.9", r#"{"IP":"10.9.9.9","Mask":null,"HostIP":"172.18.0.1","ID":65600}"#),
    ("cilium/state/ip/v1/default/10.9.9.8", r#"{"IP":"10.9.9.8","Mask":null,"HostIP":"172.18.0.1","ID":2}"#),
    ("cilium/state/identities/v1/id/65600", "k8s:io.cilium.k8s.policy.cluster=east;"),
    ("cilium/state/identities/v1/id/131073", "k8s:io.cilium.k8s.policy.cluster=west;"),
];

/// Starts an embedded store without TLS.
async fn store(folder: &Path) -> (Child, String, Client) {
    std::fs::create_dir_all(folder).unwrap();
    let url = format!("http://127.0.0.1:{}", free_port());
    let mut command = Command::new(Binaries::beside_us().unwrap().causeway);
    command.args(["kvstore", "serve"]).arg(format!("--data-dir={}", folder.join("data").display()));
    command.arg(format!("--listen-client-urls={url}"));
    let process = Child::start(&mut command, &folder.join("log"));
    let began = Instant::now();
    loop {
        if let Ok(mut client) = Client::connect([&url], None).await
            && client.get("cilium/.heartbeat", None).await.is_ok()
        {
            return (process, url, client);
        }
        assert!(began.elapsed() < WITHIN, "{}", std::fs::read_to_string(folder.join("log")).unwrap());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a mirror of east from `source` to `own`, and waits until it is ready.
async fn mirror(program: &Path, flags: &[&str], folder: &Path, source: &str, own: &str) -> Child {
    let mesh = folder.join("mesh");
    std::fs::create_dir_all(&mesh).unwrap();
    std::fs::write(mesh.join("east"), format!("endpoints:\n- {source}\n")).unwrap();
    std::fs::write(folder.join("own.yaml"), format!("endpoints:\n- {own}\n")).unwrap();
    let (health, log) = (free_port(), folder.join("mirror.log"));
    let mut command = Command::new(program);
    command
        .args(flags)
        .arg("--enable-heartbeat")
        .arg(format!("--kvstore-opt=etcd.config={},etcd.qps=1000", folder.join("own.yaml").display()))
        .arg(format!("--clustermesh-config={}", mesh.display()))
        .arg(format!("--health-port={health}"))
        .arg(format!("--api-serve-addr=127.0.0.1:{}", free_port()));
    let process = Child::start(&mut command, &log);
    let began = Instant::now();
    while !is_ready(health) {
        let said = std::fs::read_to_string(&log).unwrap_or_default();
        assert!(began.elapsed() < WITHIN, "it does not become ready: {said}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    process
}

/// Returns the keys and values that the mirror wrote.
async fn mirrored(client: &mut Client) -> BTreeSet<(String, String)> {
    let answer = client.get("cilium/cache/", Some(GetOptions::new().with_prefix())).await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    answer.kvs().iter().map(|kv| (text(kv.key()), text(kv.value()))).collect()
}

/// Starts Cilium's agent code for west. It reads east from the given store.
fn agent(folder: &Path, store: &str) -> Peer {
    std::fs::create_dir_all(folder).unwrap();
    std::fs::write(folder.join("east"), format!("endpoints:\n- {store}\n")).unwrap();
    let flags = ["-cluster=west".to_owned(), "-id=1".to_owned(), format!("-mesh={}", folder.display())];
    let mut agent = Peer::start_here("stock", &flags).unwrap();
    let began = Instant::now();
    while !agent.ask("status").unwrap().iter().any(|line| line.contains(r#""ready":true"#)) {
        assert!(began.elapsed() < WITHIN, "{:#?}", agent.ask("status"));
        std::thread::sleep(Duration::from_millis(50));
    }
    agent
}

/// Returns what an agent knows of east, without the false address.
fn shown(agent: &mut Peer) -> BTreeSet<String> {
    agent.ask("show").unwrap().into_iter().filter(|line| !line.contains(BELIEVED)).collect()
}

/// Waits until both agents know the same, including `what`; returns the time that this took.
fn agree(reader: &mut Peer, witness: &mut Peer, what: &str) -> Duration {
    let began = Instant::now();
    loop {
        let (here, there) = (shown(reader), shown(witness));
        if here == there && here.iter().any(|line| line.contains(what)) {
            return began.elapsed();
        }
        assert!(began.elapsed() < WITHIN, "{what}: {:#?}", here.symmetric_difference(&there).collect::<Vec<_>>());
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
#[ignore = "needs --long: Cilium's clustermesh-apiserver takes minutes to build"]
fn our_kvstoremesh_reads_a_stock_one_and_a_stock_agent_reads_ours() {
    let test = "our_kvstoremesh_reads_a_stock_one_and_a_stock_agent_reads_ours";
    crate::without_mesh(async {
        let Some(_) = peer::binary(test, "interop-cilium") else { return };
        let ours = Binaries::beside_us().unwrap().causeway;
        let stock = super::stock();
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let (_east, east_url, mut east) = store(&at("east")).await;
        let (_north, north_url, mut north) = store(&at("north")).await;
        let (_west, west_url, mut west) = store(&at("west")).await;
        for (key, value) in dump(SOURCE) {
            east.put(key, super::bytes(value), None).await.unwrap();
        }
        for (key, value) in ATTACKS {
            east.put(key, value, None).await.unwrap();
        }
        let flags = ["kvstoremesh", "--cluster-name=north", "--cluster-id=3"];
        let flags = [&flags[..], &["--enable-gops=false", "--shell-sock-path="]].concat();
        let _stock = mirror(&stock, &flags, &at("north"), &east_url, &north_url).await;
        let flags = ["clustermesh-apiserver", "kvstoremesh", "--cluster-name=west", "--cluster-id=1"];
        let flags = [&flags[..], &["--health-address=127.0.0.1"]].concat();
        let _ours = mirror(&ours, &flags, &at("west"), &north_url, &west_url).await;

        let (there, here) = (mirrored(&mut north).await, mirrored(&mut west).await);
        let left_out: Vec<_> = there.difference(&here).map(|(key, _)| key.rsplit('/').next().unwrap()).collect();
        assert_eq!(left_out, ["131073", "65600", "10.9.9.8", "10.9.9.9"], "attacks, and nothing else");
        assert!(here.is_subset(&there) && here.len() > 30, "{} keys", here.len());

        let mut reader = agent(&at("mesh-of-reader"), &west_url);
        let mut witness = agent(&at("mesh-of-witness"), &east_url);
        agree(&mut reader, &mut witness, "10.2.0.10");
        let known = shown(&mut reader).len();
        assert!(known >= 28, "{known} objects");
        reader.check_silent().unwrap();
        assert!(witness.check_silent().is_err(), "it complains about what ours leaves out");
        let believes = |agent: &mut Peer| agent.ask("show").unwrap().iter().any(|line| line.contains(BELIEVED));
        assert!(believes(&mut witness) && !believes(&mut reader), "and is safe from the rest behind it");

        // Changes and deletions must pass through both mirrors.
        let ip = r#"{"IP":"10.2.0.99","Mask":null,"HostIP":"172.18.0.1","ID":138054,"Key":0,"Metadata":""}"#;
        east.put("cilium/state/ip/v1/default/10.2.0.99", ip, None).await.unwrap();
        let lag = agree(&mut reader, &mut witness, "10.2.0.99");
        east.delete("cilium/state/ip/v1/default/10.2.0.99", None).await.unwrap();
        agree(&mut reader, &mut witness, "10.2.0.10");

        // Counter-check: a modified value in the mirror must be noticed.
        let key = "cilium/cache/ip/v1/east/10.2.0.10";
        let honest = west.get(key, None).await.unwrap().kvs()[0].value().to_vec();
        let planted = String::from_utf8(honest).unwrap().replace("172.18.0.1", "172.18.0.2");
        west.put(key, planted, None).await.unwrap();
        let began = Instant::now();
        while shown(&mut reader) == shown(&mut witness) {
            assert!(began.elapsed() < WITHIN, "a planted value is not noticed");
            std::thread::sleep(Duration::from_millis(20));
        }
        println!("a stock agent reads {known} objects of our mirror as of east itself; a change takes {lag:?}");
    });
}

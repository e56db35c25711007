//! Cilium reads our cluster from our API server over TLS. The readers are the complete remote-cluster code of an agent,
//! and `kvstoremesh` of three releases. Each has its own store user. None of them may lose data when the API server
//! restarts with an empty store.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::{Mesh, Process, StoreKind, wait_until};

use super::mirror::{COPIED, RELEASES};
use super::peer::{self, Peer};
use super::simulated_nodes;
use crate::kvstoremesh::Authority;

/// Time limit for a reader to get all data.
const SHOWN: Duration = Duration::from_secs(60);
/// Time limit after an outage. Readers notice late that the store is gone.
const BACK: Duration = Duration::from_secs(150);

const KINDS: [&str; 4] = ["node", "ip", "identity", "service"];
/// Ports of the API server, for clients and for /readyz. The cluster's own store uses others.
const PORT: u16 = 2479;
const HEALTH: u16 = 9980;
/// Ports of a mirror's own store, and of its /readyz.
const MIRROR: u16 = 2579;
const MIRROR_HEALTH: u16 = 9981;

#[test]
fn cilium_reads_a_cluster_through_our_api_server() {
    read_and_mirror("cilium_reads_a_cluster_through_our_api_server", &[]);
}

#[test]
#[ignore = "needs --long: Cilium's clustermesh-apiserver takes minutes to build"]
fn stock_kvstoremesh_of_three_releases_mirrors_our_api_server() {
    read_and_mirror("stock_kvstoremesh_of_three_releases_mirrors_our_api_server", &RELEASES);
}

fn read_and_mirror(test: &str, releases: &[(&str, &str, bool)]) {
    let Some(_machine) = crate::lock_machine(test) else { return };
    let Some(_) = peer::binary(test, "interop-cilium") else { return };
    for kind in simulated_nodes::kinds(test) {
        let folder = tempfile::tempdir_in("/dev/shm").expect("a folder in memory");
        let mut fixture = Fixture::start(kind, folder.path()).expect("our cluster and its API server come up");
        for (what, step) in [
            ("an agent of another cluster", Fixture::joins as fn(&mut Fixture) -> Result<String>),
            ("who is no user, and what is another cluster's", Fixture::twins),
            ("API server restarted with an empty store", Fixture::restarts),
            ("the cluster's own store wiped", Fixture::wiped),
        ] {
            let started = Instant::now();
            let observed = step(&mut fixture).unwrap_or_else(|error| panic!("{kind}: {what}: {error:#}"));
            println!("{kind}: {what}: {observed} ({:.1} s)", started.elapsed().as_secs_f64());
        }
        for (release, name, socket) in releases {
            let started = Instant::now();
            let observed = fixture.mirrored(&peer::slow_binary(name), release, *socket);
            let observed = observed.unwrap_or_else(|error| panic!("{kind}: kvstoremesh {release}: {error:#}"));
            println!("{kind}: kvstoremesh {release}: {observed} ({:.1} s)", started.elapsed().as_secs_f64());
        }
    }
}

struct Fixture {
    mesh: Mesh,
    _simulated: Process,
    netns: String,
    home: PathBuf,
    authority: Authority,
    server: Process,
    stock: Peer,
}

impl Fixture {
    fn start(kind: StoreKind, folder: &Path) -> Result<Self> {
        let mut mesh = crate::mesh(simulated_nodes::plan(kind, folder, &["east"]))?;
        let simulated = simulated_nodes::start(&mut mesh)?;
        let netns = mesh.cluster("east")?.store_netns.clone();
        let home = mesh.plan.dir.join("apiserver");
        std::fs::create_dir_all(&home)?;
        let authority = Authority::new(&home);
        let (cert, key) = authority.issue("server");
        let users = "users:\n- {name: remote-stock, role: remote}\n- {name: remote-west, role: remote}\n";
        std::fs::write(home.join("users.yaml"), users)?;
        let words = [
            mesh.binaries.causeway.display().to_string(),
            "clustermesh-apiserver".to_owned(),
            "clustermesh".to_owned(),
            "--cluster-name=east".to_owned(),
            "--cluster-id=1".to_owned(),
            format!("--kvstore-opt=etcd.address={}", mesh.stores["east"].endpoint),
            format!("--listen-client-urls=https://127.0.0.1:{PORT}"),
            format!("--cert-file={}", cert.display()),
            format!("--key-file={}", key.display()),
            format!("--trusted-ca-file={}", authority.path().display()),
            format!("--state-dir={}", home.join("state").display()),
            "--cluster-users-enabled".to_owned(),
            format!("--cluster-users-config-path={}", home.join("users.yaml").display()),
            "--health-address=127.0.0.1".to_owned(),
            format!("--health-port={HEALTH}"),
        ];
        let mut server = mesh.spawn("apiserver", &netns, &home.join("log"), &words)?;
        ready(&mut server, &netns, HEALTH)?;
        let stock = reader(&home, &authority, &netns, "stock", 99)?;
        Ok(Self { mesh, _simulated: simulated, netns, home, authority, server, stock })
    }

    /// The reader must get every object of the cluster's own store.
    fn joins(&mut self) -> Result<String> {
        let meant = self.meant()?;
        let stock = &mut self.stock;
        let counts = wait_until("Cilium's agent has everything", SHOWN, || {
            let status = stock.ask("status")?;
            let ready = status.iter().any(|line| line.starts_with("remote ") && line.contains("\"ready\":true"));
            ensure!(ready, "{status:?}");
            let counts = stock.counts("status", "count")?;
            for (kind, meant) in &meant {
                let found = counts[*kind][0];
                ensure!(found == *meant && found >= simulated_nodes::least(kind), "{kind}: {found} of {meant}");
            }
            Ok(counts)
        })?;
        stock.check_silent()?;
        Ok(KINDS.map(|kind| format!("{} {kind}", counts[kind][0])).join(", "))
    }

    /// Counter-checks: a client with an unknown name can read nothing, and an address with another cluster's identity
    /// is not exported.
    fn twins(&mut self) -> Result<String> {
        let mut stranger = reader(&self.home, &self.authority, &self.netns, "stranger", 98)?;
        std::thread::sleep(Duration::from_secs(5));
        let counts = stranger.counts("status", "count")?;
        ensure!(KINDS.iter().all(|kind| counts[*kind][0] == 0), "a stranger reads: {counts:?}");
        let (store, stock) = (&self.mesh.stores["east"], &mut self.stock);
        let put = |ip: &str, identity: u32| {
            let value =
                format!(r#"{{"IP":"{ip}","Mask":null,"HostIP":"172.21.1.1","ID":{identity},"Key":0,"Metadata":""}}"#);
            store.etcdctl(&["put", &format!("cilium/state/ip/v1/default/{ip}"), &value])
        };
        put("10.201.1.250", 131_080)?;
        put("10.201.1.251", 65_599)?;
        wait_until("an address of the cluster reaches Cilium's agent", SHOWN, || {
            ensure!(stock.ask("show")?.iter().any(|line| line.starts_with("ip 10.201.1.251 ")), "it does not");
            Ok(())
        })?;
        ensure!(
            !stock.ask("show")?.iter().any(|line| line.starts_with("ip 10.201.1.250 ")),
            "another cluster's went out"
        );
        for ip in ["10.201.1.250", "10.201.1.251"] {
            store.etcdctl(&["del", &format!("cilium/state/ip/v1/default/{ip}")])?;
        }
        wait_until("it is taken back", SHOWN, || {
            ensure!(!stock.ask("show")?.iter().any(|line| line.starts_with("ip 10.201.1.251 ")), "it is not");
            Ok(())
        })?;
        Ok("both are kept out".to_owned())
    }

    /// The restarted API server has a new, empty store. Canaries make readers wait until it is complete, so they keep
    /// their data.
    fn restarts(&mut self) -> Result<String> {
        let before = self.stock.counts("status", "count")?;
        self.server.kill()?;
        let (words, log) = (self.server.command_line().to_vec(), self.server.log().to_owned());
        self.server = self.mesh.spawn("apiserver", &self.netns, &log, &words)?;
        ready(&mut self.server, &self.netns, HEALTH)?;
        self.kept(before, "after-restart")
    }

    /// After the cluster's store is wiped, the API server keeps the missing data until its owners have published it
    /// again. Readers notice nothing.
    fn wiped(&mut self) -> Result<String> {
        let before = self.stock.counts("status", "count")?;
        let (store, ledger) = self.mesh.store("east")?;
        store.kill()?;
        store.wipe()?;
        store.restart(ledger)?;
        self.kept(before, "after-wipe")
    }

    /// Checks that a new service reaches Cilium's agent, and that the agent has kept all data.
    fn kept(&mut self, before: BTreeMap<String, Vec<usize>>, name: &str) -> Result<String> {
        let (ips, annotations) = (["10.98.1.1".to_owned()], [("service.cilium.io/global", "true")]);
        self.mesh.manifests("east")?.service("demo", name, "app-1", &ips, &annotations)?;
        let (stock, wanted) = (&mut self.stock, format!("service east/demo/{name} "));
        wait_until("a new service reaches Cilium's agent", BACK, || {
            let shown = stock.ask("show")?.iter().any(|line| line.starts_with(&wanted));
            ensure!(shown, "{:?}", stock.ask("status")?);
            Ok(())
        })?;
        let after = stock.counts("status", "count")?;
        for kind in KINDS {
            ensure!(after[kind][1] == before[kind][1], "{} of kind {kind} were taken back", after[kind][1]);
            ensure!(after[kind][0] >= before[kind][0], "{kind}: {} of {}", after[kind][0], before[kind][0]);
        }
        Ok("nothing is taken back, and a new service follows".to_owned())
    }

    /// The mirror must copy everything. A modified value must make the check fail.
    fn mirrored(&mut self, program: &Path, release: &str, socket: bool) -> Result<String> {
        let home = self.home.join(format!("kvstoremesh-{release}"));
        let mesh = home.join("mesh");
        std::fs::create_dir_all(&mesh)?;
        self.authority.client_file(&mesh.join("east"), PORT, "remote-west");
        std::fs::write(home.join("local.yaml"), format!("endpoints:\n- http://127.0.0.1:{MIRROR}\n"))?;
        let causeway = self.mesh.binaries.causeway.display().to_string();
        let words = [
            causeway,
            "kvstore".to_owned(),
            "serve".to_owned(),
            format!("--data-dir={}", home.join("data").display()),
            format!("--listen-client-urls=http://127.0.0.1:{MIRROR}"),
        ];
        let mut store = self.mesh.spawn("mirror-store", &self.netns, &home.join("store.log"), &words)?;
        let mut words = vec![
            program.display().to_string(),
            "kvstoremesh".to_owned(),
            "--cluster-name=west".to_owned(),
            "--cluster-id=2".to_owned(),
            "--enable-heartbeat".to_owned(),
            "--enable-gops=false".to_owned(),
            format!("--kvstore-opt=etcd.config={},etcd.qps=1000", home.join("local.yaml").display()),
            format!("--clustermesh-config={}", mesh.display()),
            format!("--health-port={MIRROR_HEALTH}"),
            "--api-serve-addr=127.0.0.1:9989".to_owned(),
        ];
        if socket {
            words.push(format!("--shell-sock-path={}", home.join("shell.sock").display()));
        }
        let mut mirror = self.mesh.spawn("kvstoremesh", &self.netns, &home.join("log"), &words)?;
        ready(&mut mirror, &self.netns, MIRROR_HEALTH)?;
        let counts = wait_until("its copy is equal", SHOWN, || self.is_copied())?;
        let key = "cilium/cache/ip/v1/east/10.201.1.10";
        self.mirror(&["put", key, "planted"])?;
        ensure!(self.is_copied().is_err(), "a planted value is not noticed");
        mirror.kill()?;
        store.kill()?;
        Ok(format!("copied {counts}; a planted value is noticed"))
    }

    fn is_copied(&self) -> Result<String> {
        let mut counts = Vec::new();
        for (kind, from, to) in COPIED {
            let ours = simulated_nodes::dump(&self.mesh, "east", from)?;
            let copy = simulated_nodes::pairs(&self.mirror(&["get", "--prefix", to])?);
            let strip = |keys: BTreeMap<String, String>, prefix: &str| -> BTreeMap<String, String> {
                keys.into_iter().map(|(key, value)| (key.trim_start_matches(prefix).to_owned(), value)).collect()
            };
            let (ours, copy) = (strip(ours, from), strip(copy, to));
            ensure!(
                ours.len() >= simulated_nodes::least(kind),
                "{kind}: {} of {}",
                ours.len(),
                simulated_nodes::least(kind)
            );
            ensure!(ours == copy, "{kind}: {} of ours, {} in the copy", ours.len(), copy.len());
            counts.push(format!("{} {kind}", ours.len()));
        }
        Ok(counts.join(", "))
    }

    fn mirror(&self, words: &[&str]) -> Result<String> {
        let endpoint = format!("--endpoints=http://127.0.0.1:{MIRROR}");
        testbed::run(&self.netns, &[&["env", "ETCDCTL_API=3", "etcdctl", &endpoint], words].concat())
    }

    /// Returns the number of objects of each kind in the cluster's own store.
    fn meant(&self) -> Result<Vec<(&'static str, usize)>> {
        COPIED
            .iter()
            .map(|(kind, from, _)| Ok((*kind, simulated_nodes::dump(&self.mesh, "east", from)?.len())))
            .collect()
    }
}

/// Starts a Cilium agent of another cluster that reads east's API server, with a certificate for this name.
fn reader(home: &Path, authority: &Authority, netns: &str, name: &str, id: u32) -> Result<Peer> {
    let mesh = home.join(format!("mesh-{name}"));
    std::fs::create_dir_all(&mesh)?;
    authority.client_file(&mesh.join("east"), PORT, &format!("remote-{name}"));
    let flags = [format!("-cluster={name}"), format!("-id={id}"), format!("-mesh={}", mesh.display())];
    Peer::start(netns, "stock", &flags).with_context(|| format!("start a reader as remote-{name}"))
}

fn ready(process: &mut Process, netns: &str, port: u16) -> Result<()> {
    wait_until("it is ready", SHOWN, || {
        process.check()?;
        let get = format!("exec 3<>/dev/tcp/127.0.0.1/{port}; printf 'GET /readyz HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3");
        let answer = testbed::run(netns, &["bash", "-c", &get])?;
        ensure!(answer.contains(" 200 "), "{answer}");
        Ok(())
    })
}

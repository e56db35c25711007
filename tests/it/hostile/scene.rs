//! The clusters that are attacked: east with an agent, an API server and its mirror, and west, which is honest.

use std::cell::Cell;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use testbed::demo::dump;
use testbed::flow::Flow;
use testbed::{Authority, Binaries, ClusterPlan, Mesh, NodePlan, PodSpec, Process, wait_until};

use super::SHOWN;
use super::checks::{Checks, Page, Pages};
use super::mock_store::MockStore;
use super::remote::Remote;

/// The address of the global Service `web` of east.
pub(super) const VIP: &str = "10.96.0.10";
pub(super) const API_PORT: u16 = 32379;

pub(super) struct Scene {
    pub(super) mesh: Mesh,
    pub(super) east: ClusterPlan,
    pub(super) west: ClusterPlan,
    pub(super) api_server: Process,
    /// The authority of the mesh, and the folder of its files.
    pub(super) authority: (Authority, PathBuf),
    /// With a release build and the default limits, which take minutes to reach.
    pub(super) is_long: bool,
    /// The mocks' namespace and address are those of this cluster.
    north: ClusterPlan,
    runtime: tokio::runtime::Runtime,
    last_id: Cell<u32>,
}

impl Scene {
    pub(super) fn start(folder: &Path) -> Result<Self> {
        // --long: a release build, the default limits, and rounds of 10 s for the delay.
        let is_long = crate::is_long();
        let mut guards = vec!["--clustermesh-check-files=strict".to_owned()];
        guards.extend((!is_long).then(|| "--clustermesh-limits=nodes=500,addresses=3000,services=500".to_owned()));
        let mut plan = crate::plan(folder, 3);
        plan.clusters.iter_mut().for_each(|cluster| cluster.nodes.truncate(usize::from(cluster.name != "north")));
        plan.agent_flags.clone_from(&guards);
        let mut binaries = Binaries::beside_us()?;
        if is_long {
            // The delays of a debug build are those of its missing optimisations.
            let release = binaries.causeway.ancestors().nth(2).context("no target folder")?.join("release");
            binaries = Binaries { causeway: release.join("causeway"), cni: release.join("causeway-cni") };
        }
        let mut mesh = Mesh::start(plan, binaries, &crate::ledger(folder), |line| println!("{line}"))?;
        mesh.add_pod("east", 0, PodSpec::new("demo", "client", "client"))?;
        mesh.add_pod("west", 0, PodSpec::new("demo", "server", "server"))?;
        mesh.add_service("east", "web", "client", &[VIP.to_owned()], &[("service.cilium.io/global", "true")])?;
        let near = [("service.cilium.io/global", "true"), ("service.cilium.io/affinity", "local")];
        mesh.add_service("east", "near", "client", &["10.96.0.11".to_owned()], &near)?;
        let [east, west, north] =
            <[ClusterPlan; 3]>::try_from(mesh.plan.clusters.clone()).ok().context("3 clusters")?;
        let home = mesh.plan.dir.join("apiserver");
        let authority = Authority::new(&home, vec![east.store_ip.to_string()])?;
        let (cert, key) = authority.issue("server")?;
        fs::write(home.join("users.yaml"), "users: [{name: remote-west, role: remote}]\n")?;
        let words = format!(
            "{} clustermesh-apiserver clustermesh --cluster-name=east --cluster-id=1 --kvstore-opt=etcd.address={},etcd.qps=1000 \
             --listen-client-urls=https://{}:{API_PORT} --cert-file={} --key-file={} --trusted-ca-file={home}/ca.crt \
             --cluster-users-enabled --cluster-users-config-path={home}/users.yaml --state-dir={home}/state \
             --health-address=127.0.0.1 --prometheus-serve-addr=127.0.0.1:9962 --listen-metrics-urls=http://127.0.0.1:9963 \
             --kvstoremesh --clustermesh-config={} --api-serve-addr=127.0.0.1:9889 --clustermesh-check-certificates=strict",
            mesh.binaries.causeway.display(),
            mesh.stores["east"].endpoint,
            east.store_ip,
            cert.display(),
            key.display(),
            east.mesh.display(),
            home = home.display(),
        );
        let words: Vec<String> = words.split(' ').map(str::to_owned).chain(guards).collect();
        let api_server = mesh.spawn("apiserver", &east.store_netns, &home.join("log"), &words)?;
        let (range, node) = (east.nodes[0].range4.to_string(), east.nodes[0].ipv4.to_string());
        testbed::run(&east.store_netns, &["ip", "route", "add", &range, "via", &node])?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (authority, last_id) = ((authority, home), Cell::new(9));
        let scene = Self { mesh, east, west, api_server, authority, is_long, north, runtime, last_id };
        let server = scene.mesh.pod("server")?.ipv4.to_string();
        let ready = Checks::default().has(Page::Kernel, VIP.to_owned()).has(Page::Kernel, server.clone());
        let ready = ready.has(Page::Mirrored, server).has(Page::Mirrored, "state/nodes/v1/east/".to_owned());
        wait_until("east knows west", SHOWN, || ready.verify(&mut Pages::new(&scene)))?;
        Ok(scene)
    }

    pub(super) fn victim(&self) -> &NodePlan {
        &self.east.nodes[0]
    }

    pub(super) fn flow(&self) -> Result<Flow> {
        Flow::start("client to server", self.mesh.pod("client")?, self.mesh.pod("server")?, false, 9401, 100)
    }

    /// A new honest cluster. Nobody reads it yet.
    pub(super) fn remote(&self, name: &str) -> Result<Remote> {
        let address = self.north.store_ip;
        let listener = Namespace::open(&self.north.store_netns)?.enter(|| TcpListener::bind((address, 0)))??;
        let (store, address, runtime) = (MockStore::default(), listener.local_addr()?, self.runtime.handle().clone());
        runtime.spawn(store.clone().serve(listener));
        self.last_id.set(self.last_id.get() + 1);
        let remote = Remote {
            name: name.to_owned(),
            id: self.last_id.get(),
            address,
            store,
            runtime,
            writers: Default::default(),
        };
        remote.fill();
        let store = remote.store.clone();
        self.runtime.spawn(async move {
            loop {
                store.write("cilium/.heartbeat", Some("2026-01-01T00:00:00Z".into()));
                tokio::time::sleep(Duration::from_secs(30)).await;
            }
        });
        Ok(remote)
    }

    /// Writes a file for the agent and the mirror, at once and with these permissions.
    pub(super) fn write_file(&self, name: &str, text: &str, mode: u32) -> Result<()> {
        let hidden = self.east.mesh.join(".new");
        fs::write(&hidden, text)?;
        fs::set_permissions(&hidden, std::os::unix::fs::PermissionsExt::from_mode(mode))?;
        Ok(fs::rename(hidden, self.east.mesh.join(name))?)
    }

    /// Connects clusters, and waits until their honest pods are known.
    pub(super) fn connect<'r>(&self, remotes: impl Iterator<Item = &'r Remote>) -> Result<()> {
        let mut known = Checks::default();
        for remote in remotes {
            self.write_file(&remote.name, &remote.client_file(), 0o644)?;
            known = known.keeps(remote);
        }
        wait_until("the clusters are read while they are honest", SHOWN, || known.verify(&mut Pages::new(self)))
    }

    /// Removes all clusters but west.
    pub(super) fn disconnect_all(&self) -> Result<()> {
        for file in fs::read_dir(&self.east.mesh)?.flatten().filter(|file| file.file_name() != "west") {
            fs::remove_file(file.path()).or_else(|_| fs::remove_dir_all(file.path()))?;
        }
        wait_until("only west is left", self.patience(SHOWN), || {
            let status = self.read(&Page::MirrorStatus)? + &self.read(&Page::AgentStatus)?;
            ensure!(status.matches("1/1 ").count() >= 2 && !status.contains("clustermesh/config"), "{status}");
            ensure!(!self.read(&Page::Kernel)?.contains("172.30.0."), "the kernel has their nodes");
            Ok(())
        })
    }

    /// The entries of the kernel for the pods and nodes of east and west.
    pub(super) fn own_entries(&self, pages: &mut Pages<'_>) -> Result<Vec<String>> {
        let is_ours = |line: &&str| ["10.1.", "10.2.", "192.168.240."].iter().any(|ours| line.starts_with(ours));
        let entries: Vec<String> = pages.get(&Page::Kernel)?.lines().filter(is_ours).map(str::to_owned).collect();
        ensure!(entries.len() >= 4, "{entries:?}");
        Ok(entries)
    }

    pub(super) fn patience(&self, short: Duration) -> Duration {
        if self.is_long { short * 30 } else { short }
    }

    /// The most memory that the agent and the API server ever had, in MiB.
    pub(super) fn peak_memory(&self) -> Result<[u64; 2]> {
        let peak = |process: &Process| -> Result<u64> {
            let status = fs::read_to_string(format!("/proc/{}/status", process.pid()))?;
            let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
            Ok(kib.context("no VmHWM")?.parse::<u64>()? >> 10)
        };
        Ok([peak(&self.mesh.agents[&self.victim().name])?, peak(&self.api_server)?])
    }

    /// In MiB. Ten million addresses have 1,500 MiB in the store alone.
    pub(super) fn memory_limit(&self) -> u64 {
        if self.is_long { 1024 } else { 256 }
    }

    pub(super) fn read(&self, page: &Page) -> Result<String> {
        // A command that reports a problem fails, with its output in the error.
        let printed = |result: Result<String>| result.unwrap_or_else(|error| error.to_string());
        let agent = |words: &str| printed(self.mesh.causeway(self.victim(), &words.split(' ').collect::<Vec<_>>()));
        let (causeway, netns) = (self.mesh.binaries.causeway.to_string_lossy(), &self.east.store_netns);
        match page {
            Page::AgentStatus => Ok(agent("status --verbose") + &agent("statedb show rejected")),
            Page::AgentMetrics => get(&self.victim().netns, 9962, "/metrics"),
            Page::AgentTables => Ok(["nodes", "ips", "identities", "global-services"]
                .map(|it| agent(&format!("statedb show {it}")))
                .concat()),
            Page::Kernel => {
                let rows =
                    [dump::rows(&self.mesh, self.victim(), "ipcache")?, dump::rows(&self.mesh, self.victim(), "lb")?];
                Ok(rows.into_iter().flatten().map(|row| row + "\n").collect())
            }
            Page::MirrorStatus => {
                let words = [
                    &causeway,
                    "clustermesh-apiserver",
                    "kvstoremesh-dbg",
                    "status",
                    "--verbose",
                    "-H",
                    "127.0.0.1:9889",
                ];
                Ok(printed(testbed::run(netns, &words)))
            }
            Page::MirrorMetrics => get(netns, 9962, "/metrics"),
            Page::Mirrored => {
                let socket =
                    format!("--kvstore-opt=etcd.address=unix://{}/state/root.sock", self.authority.1.display());
                testbed::run(netns, &[&causeway, "kvstore", "get", &socket, "--recursive", "cilium/"])
            }
            Page::ApiStatus => get(netns, 9880, "/status"),
            Page::StoreMetrics => get(netns, 9963, "/metrics"),
            Page::Logs => Ok(fs::read_to_string(&self.victim().log)? + &fs::read_to_string(self.api_server.log())?),
            Page::Key(key) => self.mesh.stores["east"].etcdctl(&["get", "--print-value-only", key]),
        }
    }
}

// === impl Remote ===

impl Remote {
    pub(super) fn client_file(&self) -> String {
        format!("endpoints: [\"http://{}\"]\n", self.address)
    }
}

/// Requests a page at the loopback address of a namespace.
fn get(netns: &str, port: u16, path: &str) -> Result<String> {
    let mut stream = Namespace::open(netns)?.enter(|| TcpStream::connect(("127.0.0.1", port)))??;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    Ok(page)
}

//! The tests on a plain host: pods are network namespaces, objects are files for the agent, and clients and servers
//! run in this process.
//!
//! Nothing is started on other hosts. A person runs `causeway connectivity serve` there, and its pod is found here.

mod deploy;
mod outside;
mod served;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use api::paths;
use cli_support::client::Socket;
use cli_support::cni_plugin;
use netlink::{NETNS_DIR, Namespace};
use nix::fcntl::{Flock, FlockArg};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::echo::Server;
use super::objects::{namespace_of, second_namespace};
use super::options::Options;
use super::probe::{Batch, Outcome};
use super::site::Site;
use super::topology::{Party, Role, Topology};

pub(super) struct Host {
    socket: Socket,
    namespace: String,
    part: Part,
    /// The options of the agent.
    agent: BTreeMap<String, String>,
    servers: JoinSet<std::io::Result<()>>,
    _lock: Flock<File>,
}

/// Which command runs. Each can run once on a host at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Test,
    Serve,
}

impl Host {
    pub(super) async fn open(socket: Socket, namespace: &str, part: Part) -> Result<Self> {
        let agent: BTreeMap<String, String> = socket.get(paths::OPTIONS).await?;
        let has_manifests = agent.get("k8s-manifests").is_some_and(|directory| !directory.is_empty());
        ensure!(
            has_manifests,
            "the agent has no --k8s-manifests to put the test's objects in; on Kubernetes give --context"
        );
        let name = if part == Part::Test { "test" } else { "serve" };
        let path = socket.socket_path.with_file_name(format!("connectivity-{name}.lock"));
        let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        let lock = lock.map_err(|_| anyhow!("another `causeway connectivity {name}` runs on this host"))?;
        let host = Self { socket, namespace: namespace.to_owned(), part, agent, servers: JoinSet::new(), _lock: lock };
        host.refuse_other_pods().await.map(|()| host)
    }

    /// The tests' policies select every pod of their namespace, so it must have no real ones.
    async fn refuse_other_pods(&self) -> Result<()> {
        let endpoints: Vec<api::Endpoint> = self.socket.get(paths::ENDPOINT).await?;
        let namespaces = [self.namespace.clone(), second_namespace(&self.namespace)];
        let is_ours = |name: &str| Path::new(NETNS_DIR).join(format!("{}-{name}", self.namespace)).exists();
        for pod in endpoints.iter().map(|endpoint| &endpoint.status.external_identifiers) {
            let is_harmed = namespaces.contains(&pod.k8s_namespace) && !is_ours(&pod.k8s_pod_name);
            ensure!(!is_harmed, "pod {} is not one of the test's: choose another --test-namespace", pod.pod_name);
        }
        Ok(())
    }

    fn option(&self, name: &str) -> &str {
        self.agent.get(name).map_or("", String::as_str)
    }

    fn roles(&self) -> &'static [Role] {
        match self.part {
            Part::Test => &[Role::Client, Role::Client2, Role::Foreign, Role::Echo],
            Part::Serve => &[Role::OtherEcho],
        }
    }

    /// The name of a party's network namespace.
    fn netns(&self, role: Role) -> String {
        format!("{}-{}", self.namespace, role.name())
    }

    /// A file of ours among the agent's manifests.
    fn file(&self, what: &str) -> PathBuf {
        let what = if self.part == Part::Serve { "served" } else { what };
        PathBuf::from(self.option("k8s-manifests")).join(format!("connectivity-{}-{what}.json", self.namespace))
    }

    /// Replaces a file at once, or removes it if there are no objects.
    fn write(&self, what: &str, objects: Vec<Value>) -> Result<()> {
        let path = self.file(what);
        let written = match objects.is_empty() {
            true => fs::remove_file(&path)
                .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) }),
            false => {
                let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
                atomic_file::write_without_sync(&path, list.to_string(), atomic_file::PUBLIC)
            }
        };
        written.with_context(|| format!("write {}", path.display()))
    }

    /// Connects a pod whose object is written, and starts its server.
    async fn start(&mut self, role: Role, external: &[IpAddr]) -> Result<Party> {
        let pod =
            cni_plugin::add_pod(&self.socket, &namespace_of(role, &self.namespace), role.name(), &self.netns(role))
                .await;
        let addresses = pod.with_context(|| format!("add pod {}", role.name()))?.status.networking.addressing;
        self.listen(role, external)?;
        let ips =
            addresses.iter().flat_map(|pair| pair.ipv4.map(IpAddr::V4).into_iter().chain(pair.ipv6.map(IpAddr::V6)));
        Ok(Party::pod(role, self.option("cluster-name"), self.option("node-name"), ips.collect()))
    }

    fn listen(&mut self, role: Role, external: &[IpAddr]) -> Result<()> {
        let server = Namespace::open(&self.netns(role))?.enter(|| Server::bind(role.name(), external))??;
        self.servers.spawn(server.run());
        Ok(())
    }
}

impl Site for Host {
    async fn deploy(&mut self, options: &Options) -> Result<Topology> {
        // With the lock, whatever is there was left by a run that was killed.
        self.remove().await?;
        self.deploy_test(options).await
    }

    async fn set_policies(&mut self, objects: Vec<Value>) -> Result<()> {
        self.write("policy", objects)
    }

    async fn probe(&self, from: &Party, batch: Batch) -> Result<Vec<Outcome>> {
        if from.role == Role::Node {
            return Ok(batch.run().await);
        }
        let netns = Namespace::open(&self.netns(from.role))?;
        // Sockets belong to the network namespace of the thread that opens them.
        let run = move || {
            anyhow::Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(batch.run()))
        };
        tokio::task::spawn_blocking(move || netns.enter(run)).await??
    }

    async fn ask<T: DeserializeOwned>(&self, _: &Party, path: &str) -> Result<T> {
        self.socket.get(path).await
    }

    async fn remove(&mut self) -> Result<()> {
        self.servers.shutdown().await;
        let mut removed = vec![self.write("policy", Vec::new())];
        for role in self.roles().iter().filter(|role| Path::new(NETNS_DIR).join(self.netns(**role)).exists()) {
            removed.push(cni_plugin::remove_pod(
                &self.socket,
                &namespace_of(*role, &self.namespace),
                role.name(),
                &self.netns(*role),
            ));
        }
        if self.part == Part::Test {
            removed.push(outside::remove(&self.netns(Role::External)));
        }
        removed.push(self.write("pods", Vec::new()));
        removed.into_iter().collect()
    }
}

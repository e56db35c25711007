//! The run's pods on this node. Kubernetes starts them as idle containers; on a plain host the helper adds them itself.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use api::paths;
use cli_support::client::Socket;
use cli_support::cni_plugin;
use netlink::{NETNS_DIR, Namespace};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::processes;
use crate::site::Addresses;

/// Only network namespaces whose names begin so are ever removed.
const NETNS: &str = "causeway-chaos.";

pub(super) struct Pods {
    socket: Socket,
    run: String,
    namespace: String,
    /// Our file among the agent's manifests. There is none on Kubernetes.
    file: Option<PathBuf>,
    added: Addresses,
}

impl Pods {
    pub(super) async fn new(socket: Socket, run: String, namespace: String) -> Self {
        let options: BTreeMap<String, String> = socket.get(paths::OPTIONS).await.unwrap_or_default();
        let manifests = options.get("k8s-manifests").filter(|directory| !directory.is_empty());
        let file = manifests.map(|directory| Path::new(directory).join("causeway-chaos.json"));
        Self { socket, run, namespace, file, added: Addresses::new() }
    }

    pub(super) fn netns(&self, pod: &str) -> Result<Namespace> {
        Ok(match self.containers().find(|(_, name)| name == pod) {
            Some((pid, _)) => Namespace::open_path(Path::new(&format!("/proc/{pid}/ns/net")))?,
            None => Namespace::open(&self.netns_name(pod)).with_context(|| format!("find pod {pod}"))?,
        })
    }

    fn netns_name(&self, pod: &str) -> String {
        format!("{NETNS}{}.{pod}", self.namespace)
    }

    fn containers(&self) -> impl Iterator<Item = (Pid, String)> {
        processes::with_arguments().filter_map(|(pid, words)| match &words[..] {
            [chaos, idle, run, pod] if (&**chaos, &**idle, run) == ("chaos", "idle", &self.run) => {
                Some((pid, pod.clone()))
            }
            _ => None,
        })
    }

    pub(super) async fn apply(&mut self, objects: Vec<Value>) -> Result<Addresses> {
        let file = self
            .file
            .as_ref()
            .context("the agent has no --k8s-manifests for the run's objects; on Kubernetes give --context")?;
        if self.added.is_empty() {
            self.check_free(&objects).await?;
        }
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        atomic_file::write_without_sync(file, list.to_string(), atomic_file::PUBLIC)
            .with_context(|| format!("write {}", file.display()))?;
        for name in
            objects.iter().filter(|object| object["kind"] == "Pod").filter_map(|pod| pod["metadata"]["name"].as_str())
        {
            if !self.added.contains_key(&format!("Pod/{name}")) {
                let pod = cni_plugin::add_pod(&self.socket, &self.namespace, name, &self.netns_name(name)).await;
                let pairs = pod.with_context(|| format!("add pod {name}"))?.status.networking.addressing;
                let ips = pairs
                    .iter()
                    .flat_map(|pair| pair.ipv4.map(IpAddr::V4).into_iter().chain(pair.ipv6.map(IpAddr::V6)));
                self.added.insert(format!("Pod/{name}"), ips.collect());
            }
        }
        Ok(self.added.clone())
    }

    /// The run must not take the address of a real Service.
    async fn check_free(&self, objects: &[Value]) -> Result<()> {
        let known: Vec<api::Service> = self.socket.get(paths::SERVICE).await?;
        for api::Service { namespace, name, frontend_address: at, .. } in
            known.iter().filter(|it| it.namespace != self.namespace)
        {
            let has_it = |object: &Value| {
                object["spec"]["clusterIPs"].as_array().is_some_and(|ips| ips.iter().any(|ip| *ip == at.ip))
            };
            ensure!(
                !objects.iter().any(has_it),
                "Service {namespace}/{name} has the address {}, which the run needs",
                at.ip
            );
        }
        Ok(())
    }

    /// Removes the pods and objects of any run from a plain host, and returns what there was.
    pub(super) fn remove_from_host(&self) -> Result<Vec<String>> {
        let mut removed = Vec::new();
        for entry in std::fs::read_dir(NETNS_DIR).into_iter().flatten().flatten() {
            let netns = entry.file_name().to_string_lossy().into_owned();
            if let Some((namespace, pod)) = netns.strip_prefix(NETNS).and_then(|rest| rest.split_once('.')) {
                removed.push(
                    cni_plugin::remove_pod(&self.socket, namespace, pod, &netns)
                        .map(|()| format!("pod {namespace}/{pod}")),
                );
            }
        }
        for file in self.file.iter().filter(|file| file.exists()) {
            let name = file.display().to_string();
            removed.push(std::fs::remove_file(file).with_context(|| format!("remove {name}")).map(|()| name));
        }
        removed.into_iter().collect()
    }

    /// For when nobody deletes the namespace: no pod stays privileged, or keeps an address. It ends the helper's own, too.
    pub(super) fn end_containers(&self) {
        for (pid, _) in Vec::from_iter(self.containers()) {
            kill(pid, Signal::SIGTERM).ok();
        }
    }
}

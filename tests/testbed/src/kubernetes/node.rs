//! A Kubernetes node: containerd and a kubelet, with their own network, mounts, host name, cgroups and process ids.
//!
//! When its first process ends, the kernel ends all its containers and drops its mounts, as a power cut would.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use netlink::Namespace;
use serde::{Deserialize, Serialize};

use super::api_server::KubeApiServer;
use super::tools;
use crate::{Ledger, NodePlan, Process, process};

#[derive(Debug, Serialize, Deserialize)]
pub struct Node {
    pub plan: NodePlan,
    /// Its disks and logs.
    pub(super) home: PathBuf,
    pub(super) process: Process,
}

impl Node {
    pub(super) fn start(plan: NodePlan, run: &Path, api: &KubeApiServer, ledger: &mut Ledger) -> Result<Self> {
        let address = plan.ipv4.to_string();
        Self::boot(plan, run, address, api.kubeconfig("admin"), ledger)
    }

    /// Starts a node whose kubelet waits for kubeadm. `addresses` is its `--node-ip`.
    pub(super) fn start_for_kubeadm(
        plan: NodePlan,
        run: &Path,
        addresses: String,
        ledger: &mut Ledger,
    ) -> Result<Self> {
        Self::boot(plan, run, addresses, String::new(), ledger)
    }

    fn boot(plan: NodePlan, run: &Path, addresses: String, kubeconfig: String, ledger: &mut Ledger) -> Result<Self> {
        let home = run.join("nodes").join(&plan.netns);
        fs::create_dir_all(&home)?;
        let script = home.join("node.sh");
        fs::write(&script, include_str!("node.sh"))?;
        let unshare = "env -i unshare --mount --uts --ipc --pid --fork --kill-child --mount-proc sh";
        let mut words: Vec<String> = unshare.split(' ').map(str::to_owned).collect();
        let [script, folder, target] = [&script, &home, &tools::target()?].map(|path| path.display().to_string());
        words.extend([script, plan.name.clone(), addresses, folder, target, kubeconfig]);
        let process = Process::start(ledger, &plan.name, &plan.netns, &home.join("node.log"), &words)?;
        let socket = format!("/proc/{}/root/run/causeway/causeway.sock", process.pid()).into();
        Ok(Self { plan: NodePlan { socket, ..plan }, home, process })
    }

    /// Runs a shell command on the node.
    pub fn shell(&self, command: &str) -> Result<String> {
        let pid = self.process.pid();
        let (target, processes) = (format!("--target={pid}"), format!("--pid=/proc/{pid}/ns/pid_for_children"));
        process::run(
            &self.plan.netns,
            &["nsenter", &target, "--mount", "--uts", "--cgroup", &processes, "sh", "-ec", command],
        )
    }

    /// Asks the node's agent. This works without Kubernetes.
    pub fn causeway(&self, command: &str) -> Result<String> {
        self.shell(&format!("'{}' {command}", crate::Binaries::beside_us()?.causeway.display()))
    }

    /// Loads the images of an archive.
    pub fn import(&self, archive: &Path) -> Result<()> {
        let ctr = tools::program("ctr")?;
        self.shell(&format!("'{ctr}' --namespace k8s.io images import '{}'", archive.display())).map(drop)
    }

    /// Kills the running container that matches a filter of containerd.
    pub(super) fn kill_containers(&self, filter: &str) -> Result<()> {
        let ctr = format!("'{}' --namespace k8s.io", tools::program("ctr")?);
        let running = self.shell(&format!("{ctr} tasks list --quiet"))?;
        let found = self.shell(&format!("{ctr} containers list --quiet '{filter}'"))?;
        let id =
            found.lines().find(|id| running.contains(id)).with_context(|| format!("nothing runs with {filter}"))?;
        self.shell(&format!("{ctr} tasks kill --signal KILL {id}")).map(drop)
    }

    /// The path of the network namespace of the pod with this address.
    pub(super) fn sandbox(&self, ip: Ipv4Addr) -> Result<PathBuf> {
        let has_ip = |path: &PathBuf| Namespace::open_path(path)?.enter(|| UdpSocket::bind((ip, 0)).is_ok());
        let sandboxes = fs::read_dir(format!("/proc/{}/root/run/netns", self.process.pid()))?;
        let found = sandboxes.flatten().map(|entry| entry.path()).find(|path| has_ip(path).unwrap_or(false));
        found.with_context(|| format!("no sandbox on {} has {ip}", self.plan.name))
    }

    /// Everything on the node that Causeway could leave behind.
    pub(super) fn inventory(&self) -> Result<String> {
        self.shell(
            "ls /sys/class/net; ip route; ip -6 route; ip rule; tc qdisc show
             find /etc/cni /opt/cni /sys/fs/bpf | sort; find /run /var/lib -maxdepth 1 -name 'causeway*'",
        )
    }
}

/// Removes the cgroups of the nodes of a run that has ended.
pub(super) fn remove_cgroups(run: &Path) {
    for node in fs::read_dir(run.join("nodes")).into_iter().flatten().flatten() {
        for cgroup in fs::read_to_string(node.path().join("cgroups")).unwrap_or_default().lines() {
            let remove = || Ok(remove_cgroup(Path::new(cgroup))?);
            process::wait_until("its processes have ended", std::time::Duration::from_secs(10), remove).ok();
        }
    }
}

fn remove_cgroup(cgroup: &Path) -> std::io::Result<()> {
    let Ok(entries) = fs::read_dir(cgroup) else { return Ok(()) };
    entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .try_for_each(|path| remove_cgroup(&path))?;
    fs::remove_dir(cgroup)
}

//! A Kubernetes node: containerd and a kubelet, with their own network, mounts, host name and process ids.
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
pub(super) struct Node {
    pub(super) plan: NodePlan,
    /// Its disks and logs.
    pub(super) home: PathBuf,
    pub(super) process: Process,
}

impl Node {
    pub(super) fn start(plan: NodePlan, run: &Path, api: &KubeApiServer, ledger: &mut Ledger) -> Result<Self> {
        let home = run.join("nodes").join(&plan.netns);
        fs::create_dir_all(&home)?;
        let script = home.join("node.sh");
        fs::write(&script, include_str!("node.sh"))?;
        let unshare = "env -i unshare --mount --uts --ipc --pid --fork --kill-child --mount-proc sh";
        let mut words: Vec<String> = unshare.split(' ').map(str::to_owned).collect();
        let [script, folder, target] = [&script, &home, &tools::target()?].map(|path| path.display().to_string());
        words.extend([script, plan.name.clone(), plan.ipv4.to_string(), folder, target, api.kubeconfig("admin")]);
        let process = Process::start(ledger, &plan.name, &plan.netns, &home.join("node.log"), &words)?;
        let socket = format!("/proc/{}/root/run/causeway/causeway.sock", process.pid()).into();
        Ok(Self { plan: NodePlan { socket, ..plan }, home, process })
    }

    /// Runs a shell command on the node.
    pub(super) fn shell(&self, command: &str) -> Result<String> {
        let pid = self.process.pid();
        let (target, processes) = (format!("--target={pid}"), format!("--pid=/proc/{pid}/ns/pid_for_children"));
        process::run(&self.plan.netns, &["nsenter", &target, "--mount", &processes, "sh", "-ec", command])
    }

    /// Asks the node's agent. This works without Kubernetes.
    pub(super) fn causeway(&self, command: &str) -> Result<String> {
        self.shell(&format!("'{}' {command}", crate::Binaries::beside_us()?.causeway.display()))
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

/// Removes the cgroups of the containers that ran when the nodes of a run were ended.
pub(super) fn remove_cgroups(run: &Path) {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let root = Path::new("/sys/fs/cgroup");
    // Version 1 has a hierarchy for each controller.
    let hierarchies: Vec<_> = entries(root).map(|entry| entry.path()).chain([root.to_owned()]).collect();
    for node in entries(&run.join("nodes")) {
        for container in entries(&node.path().join("root/var/lib/containerd/io.containerd.runtime.v2.task/k8s.io")) {
            for hierarchy in &hierarchies {
                let cgroup = hierarchy.join("k8s.io").join(container.file_name());
                let remove = || Ok(if cgroup.exists() { fs::remove_dir(&cgroup) } else { Ok(()) }?);
                process::wait_until("its processes have ended", std::time::Duration::from_secs(5), remove).ok();
            }
        }
    }
}

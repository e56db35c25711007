//! Tells the programs at the cgroup which network namespaces are this node's pods. Until then a pod is served per packet.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use datapath::SocketLb;
use netlink::{Namespace, Netlink};
use tables::Endpoint;

use crate::Tables;
use crate::alarm::{Notice, report};

pub(super) async fn run(kernel: SocketLb, cgroup: PathBuf, tables: Tables) {
    let (mut changes, mut cookies) = (tables.endpoints.watch(), BTreeMap::new());
    loop {
        let (mut known, mut result) = (std::mem::take(&mut cookies), Ok(()));
        for pod in tables.endpoints.snapshot().iter().filter(|pod| !pod.pod_name.is_empty()) {
            let key = (pod.id, pod.host_ifindex);
            match known.remove(&key).map_or_else(|| cookie(pod, &cgroup), Ok) {
                Ok(cookie) => drop(cookies.insert(key, cookie)),
                Err(error) => {
                    let name = format!("{}/{}", pod.namespace, pod.pod_name);
                    result = Err(error.context(Notice(format!("the pod {name} reaches Services per packet"))));
                }
            }
        }
        let written = kernel.set_pods(cookies.values().copied()).context("list the pods whose sockets get backends");
        report(&tables.alarms, "pod-sockets", written.and(result));
        changes.changed().await;
    }
}

fn cookie(pod: &Endpoint, cgroup: &Path) -> Result<u64> {
    let read =
        || (Netlink::open().and_then(|mut inside| inside.link(&pod.container_ifname)), datapath::netns_cookie(cgroup));
    let (link, cookie) = Namespace::open(&pod.netns)?.enter(read)?;
    ensure!(link?.peer == Some(pod.host_ifindex), "{} is not its network namespace", pod.netns);
    cookie.context("identify its network namespace")
}

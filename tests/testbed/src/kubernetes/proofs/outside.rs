//! Traffic beyond pods, in the cluster whose agents replace kube-proxy.

use anyhow::Result;

use crate::kubernetes::cluster::wait_for_text;
use crate::kubernetes::stage::Stage;
use crate::kubernetes::workload;
use crate::{process, server};

pub(super) fn without_kube_proxy(stage: &mut Stage) -> Result<String> {
    let west = &stage.west;
    let mut service = workload::service("public", false);
    service["spec"]["type"] = "NodePort".into();
    west.apply(service)?;
    let port = west.kubectl("get service public -o jsonpath={..nodePort}")?;
    for node in &west.nodes {
        let connect = ["busybox", "nc", "-w", "2", &node.plan.ipv4.to_string(), port.trim()];
        wait_for_text("web-", || process::run(&west.plan.store_netns, &connect))?;
    }
    let mut pod = workload::pod_on(west, 1, "on-host");
    pod["spec"]["hostNetwork"] = true.into();
    west.apply(pod)?;
    west.shows(&format!("exec on-host -- busybox nc -w 2 {} {}", west.service("public")?, server::PORT), "web-")?;
    // The API server's host has no route to pods.
    let api_server = west.service("kubernetes")?;
    west.shows(&format!("exec deploy/client -- busybox nc -w 2 {api_server} 443 -e busybox true"), "")?;
    workload::remove(west, "on-host")?;
    west.kubectl("delete service public")?;
    Ok("a node port answers outside, a pod on the host's network reaches a Service, pods reach the API server"
        .to_owned())
}

//! What pods ask of the plugin chain: host ports and bandwidth limits.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::kubernetes::cluster::{SETTLE, wait_for_text};
use crate::kubernetes::stage::Stage;
use crate::kubernetes::workload;
use crate::{Pod, process, server};

/// Bytes of one transfer: 16 times the burst.
const BYTES: usize = 2 << 20;

pub(super) fn host_port(stage: &mut Stage) -> Result<String> {
    for cluster in stage.clusters() {
        let mut pod = workload::pod_on(cluster, 0, "exposed");
        pod["spec"]["containers"][0]["ports"] = json!([{"containerPort": server::PORT, "hostPort": 8888}]);
        cluster.apply(pod)?;
    }
    for cluster in stage.clusters() {
        let connect = ["busybox", "nc", "-w", "2", &cluster.nodes[0].plan.ipv4.to_string(), "8888"];
        for netns in [&cluster.plan.store_netns, &cluster.nodes[1].plan.netns] {
            wait_for_text("exposed", || process::run(netns, &connect))?;
        }
    }
    stage.clusters().iter().try_for_each(|cluster| workload::remove(cluster, "exposed"))?;
    Ok("it answers other machines, with portmap and with kubeProxyReplacement".to_owned())
}

pub(super) fn bandwidth(stage: &mut Stage) -> Result<String> {
    let east = &stage.east;
    let mut pod = workload::pod_on(east, 1, "limited");
    pod["metadata"]["annotations"] =
        json!({"kubernetes.io/ingress-bandwidth": "16M", "kubernetes.io/egress-bandwidth": "8M"});
    east.apply(pod)?;
    let (limited, clients) = (&east.pods("limited", 1)?[0], east.pods("client", 2)?);
    workload::reaches(&clients[0], limited)?;
    let (free, ingress, egress) =
        (rate(&clients[0], &clients[1])?, rate(&clients[0], limited)?, rate(limited, &clients[0])?);
    let seen = format!("{ingress:.1} Mbit/s in under a limit of 16, {egress:.1} out under 8, {free:.0} without limits");
    ensure!((9.0..18.0).contains(&ingress) && (4.0..9.0).contains(&egress) && free > 32.0, "{seen}");
    workload::remove(east, "limited")?;
    Ok(seen)
}

/// The rate of a TCP transfer in Mbit/s.
fn rate(from: &Pod, to: &Pod) -> Result<f64> {
    let listener = to.enter(|| TcpListener::bind((to.ipv4, 0)))??;
    let address = listener.local_addr()?;
    let mut sender = from.enter(|| TcpStream::connect(address))??;
    let (mut receiver, _) = listener.accept()?;
    receiver.set_read_timeout(Some(SETTLE))?;
    let started = Instant::now();
    // If it fails, so does the read.
    std::thread::spawn(move || sender.write_all(&vec![0; BYTES]));
    receiver.read_exact(&mut vec![0; BYTES])?;
    Ok(BYTES as f64 * 8e-6 / started.elapsed().as_secs_f64())
}

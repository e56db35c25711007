//! From pod to pod with `--enable-wireguard`, beside two nodes that route their pods into a device made with `wg`.

use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::{Binaries, Mesh, Plan, PodSpec, wait_until};

use crate::load::Path;
use crate::many_peers;
use crate::peers::{self, FIRST_PORT, sh};
use crate::rounds::{Aim, Rounds};

const STREAM_BYTES: usize = 1 << 26;

/// `program` encrypts on both sides if the kernel cannot.
pub(crate) fn compare(program: &std::path::Path) -> Result<()> {
    for (routing, aims) in [("tunnel", [None; 2]), ("native", [Some(Aim::AtLeast(0.95)), Some(Aim::AtMost(1.05))])] {
        let folder = tempfile::tempdir()?;
        let mut plan = Plan::new(&format!("{:04x}", rand::random::<u16>()), folder.path(), 1);
        plan.clusters.truncate(1);
        plan.agent_flags = ["--enable-wireguard", "--auto-direct-node-routes"].map(str::to_owned).into();
        plan.agent_flags.push(format!("--routing-mode={routing}"));
        let mut mesh =
            Mesh::start(plan, Binaries::beside_us()?, &folder.path().join("ledger.json"), |line| eprintln!("{line}"))?;
        let paths = [ours(&mut mesh)?, by_hand(&mut mesh, program)?];
        let stream = Rounds::take(21, &paths, |path| path.stream_of(STREAM_BYTES).map(|[rate, _]| [rate]))?;
        let exchanges = Rounds::take(9, &paths, |path| path.exchanges(path.direct[0]).map(|[median, _]| [median]))?;
        let figures = [(stream, "stream", "Gbit/s"), (exchanges, "request and response, p50", "us")];
        for ((rounds, name, unit), aim) in figures.into_iter().zip(aims) {
            rounds.print(&format!("{name}, {routing}"), unit, None, |round| round[0][0]);
            rounds.print(&format!("{name}, {routing}, against WireGuard by hand"), "x", aim, |round| {
                round[0][0] / round[1][0]
            });
        }
        if routing == "native" {
            many_peers::compare(&mut mesh, program)?;
        }
        mesh.down()?;
    }
    Ok(())
}

fn ours(mesh: &mut Mesh) -> Result<Path> {
    for (name, node) in [("client", 0), ("far", 1)] {
        mesh.add_pod("east", node, PodSpec::new("default", name, name))?;
    }
    for node in &mesh.cluster("east")?.nodes {
        wait_until("the nodes encrypt", Duration::from_secs(60), || {
            let status: serde_json::Value =
                serde_json::from_str(&mesh.causeway(node, &["encrypt", "status", "-o", "json"])?)?;
            ensure!(status["nodes"][0]["state"] == "encrypted", "{status}");
            Ok(())
        })?;
    }
    let (client, far) = (mesh.pod("client")?, mesh.pod("far")?);
    Path::open(&client.netns, &far.netns, far.ip(false), FIRST_PORT)
}

fn by_hand(mesh: &mut Mesh, program: &std::path::Path) -> Result<Path> {
    let (mut pods, folder) = (Vec::new(), mesh.plan.dir.display().to_string());
    sh(&mesh.plan.underlay, &format!("cd {folder}; umask 77; wg genkey >51.key; wg genkey >52.key"))?;
    for (own, other) in [(51, 52), (52, 51)] {
        let (node, name) = (peers::node(mesh, own)?, format!("pod{own}"));
        pods.push(peers::pod(mesh, &node, &name, &format!("10.244.{own}.2/32"), &format!("10.244.{own}.1"))?);
        let device = make_device(mesh, &node, own, program)?;
        let script = format!(
            "cd {folder}; ip address add 10.244.{own}.1/24 dev {name}; ip link set {device} mtu 1405 up
            wg set {device} private-key {own}.key listen-port 51820 peer $(wg pubkey <{other}.key) \
                endpoint 192.168.240.{other}:51820 allowed-ips 10.244.{other}.0/24
            ip route add 10.244.{other}.0/24 dev {device}"
        );
        sh(&node, &script)?;
        sh(&pods[pods.len() - 1], "ip link set eth0 mtu 1405")?;
    }
    Path::open(&pods[0], &pods[1], [10, 244, 52, 2].into(), FIRST_PORT)
}

/// Returns its name, which is that of the program's socket too, and so must be the only one on the machine.
pub(crate) fn make_device(mesh: &Mesh, node: &str, number: u8, program: &std::path::Path) -> Result<String> {
    let device = format!("wg{}-{number}", mesh.plan.run_id);
    sh(node, &format!("ip link add {device} type wireguard || {} {device} >/dev/null 2>&1", program.display()))?;
    Ok(device)
}

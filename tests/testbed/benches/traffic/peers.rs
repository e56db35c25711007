//! The networks that Causeway is compared with. Their nodes are on the same bridge as its own, and all MTUs are equal.

use std::net::IpAddr;

use anyhow::Result;
use testbed::{Mesh, kubernetes::program};

use crate::load::Path;

pub(crate) const FIRST_PORT: u16 = 9000;

pub(crate) fn sh(netns: &str, script: &str) -> Result<()> {
    testbed::run(netns, &["sh", "-ec", script]).map(drop)
}

pub(crate) fn node(mesh: &mut Mesh, number: u8) -> Result<String> {
    let node = mesh.sandbox(&format!("peer{number}"))?;
    sh(&mesh.plan.underlay, &format!("ip link add peer{number} master br1 up type veth peer name eth0 netns {node}"))?;
    let forward = "echo 1 >/proc/sys/net/ipv4/ip_forward";
    sh(&node, &format!("ip address add 192.168.240.{number}/24 dev eth0; ip link set eth0 up; {forward}"))?;
    Ok(node)
}

/// A namespace behind the device `name` of a node.
pub(crate) fn pod(mesh: &mut Mesh, node: &str, name: &str, address: &str, gateway: &str) -> Result<String> {
    let pod = mesh.sandbox(name)?;
    sh(node, &format!("ip link add {name} mtu 1450 up type veth peer name eth0 mtu 1450 netns {pod}"))?;
    sh(
        &pod,
        &format!(
            "ip address add {address} dev eth0; ip link set eth0 up; ip route add default via {gateway} dev eth0 onlink"
        ),
    )?;
    Ok(pod)
}

pub(crate) fn veth_pair(mesh: &mut Mesh) -> Result<Path> {
    let server = mesh.sandbox("bare-server")?;
    let client = pod(mesh, &server, "bare", "10.9.0.2/24", "10.9.0.1")?;
    sh(&server, "ip address add 10.9.0.1/24 dev bare")?;
    Path::open(&client, &server, [10, 9, 0, 1].into(), FIRST_PORT)
}

/// From node to node, without pods: the bound of any overlay.
pub(crate) fn hosts(mesh: &mut Mesh) -> Result<Path> {
    Path::open(&node(mesh, 56)?, &node(mesh, 57)?, [192, 168, 240, 57].into(), FIRST_PORT)
}

/// Flannel's devices and routes, without its netfilter rules: the path within a node, and that to another one.
pub(crate) fn flannel(mesh: &mut Mesh) -> Result<[Path; 2]> {
    let mut pods = Vec::new();
    for (own, other) in [(51, 52), (52, 51)] {
        let node = node(mesh, own)?;
        let script = format!(
            "ip link add cni0 up type bridge; ip address add 10.244.{own}.1/24 dev cni0
            ip link add flannel.1 address 2:0:0:0:0:{own} up type vxlan id 1 dev eth0 local 192.168.240.{own} dstport 8472 nolearning
            ip address add 10.244.{own}.0/32 dev flannel.1
            ip route add 10.244.{other}.0/24 via 10.244.{other}.0 dev flannel.1 onlink
            ip neigh add 10.244.{other}.0 lladdr 2:0:0:0:0:{other} dev flannel.1
            bridge fdb add 2:0:0:0:0:{other} dev flannel.1 dst 192.168.240.{other}"
        );
        sh(&node, &script)?;
        for host in [2, 3] {
            let name = format!("pod{own}{host}");
            pods.push(pod(mesh, &node, &name, &format!("10.244.{own}.{host}/24"), &format!("10.244.{own}.1"))?);
            sh(&node, &format!("ip link set {name} master cni0"))?;
        }
    }
    let to = |server: usize, ip: [u8; 4]| Path::open(&pods[0], &pods[server], ip.into(), FIRST_PORT);
    Ok([to(1, [10, 244, 51, 3])?, to(2, [10, 244, 52, 2])?])
}

/// Two pods between which a node routes. kube-proxy runs on it.
pub(crate) fn routed(mesh: &mut Mesh, number: u8, server: IpAddr, mode: &str) -> Result<Path> {
    let node = node(mesh, number)?;
    let mut add = |name: String, ip: String| {
        let pod = pod(mesh, &node, &name, &ip, &format!("192.168.240.{number}"))?;
        sh(&node, &format!("ip route add {ip} dev {name}")).map(|()| pod)
    };
    let ends =
        [add(format!("client{number}"), "10.1.9.9".to_owned())?, add(format!("server{number}"), server.to_string())?];
    let words = [
        program("kube-proxy")?,
        format!("--kubeconfig={}", mesh.kubernetes["east"].kubeconfig("admin")),
        format!("--proxy-mode={mode}"),
        "--hostname-override=east-1".to_owned(),
        "--cluster-cidr=10.1.0.0/16".to_owned(),
        // That limit is the whole machine's.
        "--conntrack-max-per-core=0".to_owned(),
    ];
    let log = mesh.plan.dir.join(format!("kube-proxy-{mode}.log"));
    let process = mesh.spawn("kube-proxy", &node, &log, &words)?;
    mesh.stand_ins.insert(mode.to_owned(), process);
    Path::open(&ends[0], &ends[1], server, FIRST_PORT)
}

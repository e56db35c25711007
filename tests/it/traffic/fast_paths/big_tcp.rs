//! `--enable-ipv4-big-tcp` and `--enable-ipv6-big-tcp`.

use std::io::{self, Read};
use std::net::{TcpListener, TcpStream};

use anyhow::{Result, ensure};
use nix::sys::socket::{setsockopt, sockopt::TcpCongestion};
use serde_json::Value;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::{is_older_than, matched};
use crate::traffic::cluster::Cluster;
use crate::traffic::peer::{ANSWER, Peer};

const BYTES: u64 = 32 << 20;

/// Either family's size may undo the other's (Cilium's pull request 26336), and a device that cannot take it must not stop the
/// others (issue 24539).
pub(super) fn arrives_whole(cluster: &Cluster, ipv6: bool) -> Result<()> {
    if is_older_than(if ipv6 { [5, 19] } else { [6, 3] }) {
        return cluster.shows("status --verbose", "takes no packets above 64 KiB");
    }
    let small = format!("small{}", u8::from(ipv6));
    cluster.nodes[0].run(&format!("ip tuntap add {small} mode tap; ip link set {small} up"))?;
    let sizes = netlink::BigTcp { ipv4: 200_000, ipv6: 200_000 };
    let mut switch = netlink::Namespace::open(&cluster.mesh.plan.underlay)?.enter(netlink::Netlink::open)??;
    switch.links()?.iter().try_for_each(|port| switch.set_big_tcp(port, sizes))?;
    is_seen(cluster, &cluster.far, "input", ipv6)?;
    let status = cluster.causeway("status --verbose")?;
    ensure!(!status.contains(&small), "{status}");
    Ok(())
}

/// The card takes more than the tunnel's device of most kernels, which must not stop the agent (Cilium's issue 46337).
pub(super) fn leaves_whole(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let tunnel: Value = serde_json::from_str(&cluster.nodes[0].run("ip -d -j link show causeway_vxlan")?)?;
    if tunnel[0]["tso_max_size"].as_u64() <= Some(1 << 16) {
        return cluster.shows("status --verbose", "big-tcp has no effect, because");
    }
    is_seen(cluster, &cluster.nodes[0], "output", ipv6)
}

/// TCP makes large packets only while it is fast, which on a busy machine not every stream is.
fn is_seen(cluster: &Cluster, host: &Peer, hook: &str, ipv6: bool) -> Result<()> {
    wait_until("a stream has large packets", SETTLE * 3, || stream(cluster, host, hook, ipv6))
}

fn stream(Cluster { client, far, .. }: &Cluster, host: &Peer, hook: &str, ipv6: bool) -> Result<()> {
    let large = matched(host, hook, "meta length > 70000 counter", || {
        let listener = far.enter(|| TcpListener::bind(far.at(ipv6, 0)))?;
        let mut sender = client.enter(|| TcpStream::connect_timeout(&listener.local_addr()?, ANSWER))?;
        // BBR keeps its packets small on a slow machine.
        setsockopt(&sender, TcpCongestion, &"reno".into())?;
        let receiver = listener.accept()?.0;
        receiver.set_read_timeout(Some(ANSWER))?;
        std::thread::spawn(move || io::Write::write_all(&mut sender, &vec![7; BYTES as usize]));
        ensure!(io::copy(&mut receiver.take(BYTES), &mut io::sink())? == BYTES, "the stream ends early");
        Ok(())
    })?;
    ensure!(large > 0, "no packet has more than 64 KiB");
    Ok(())
}

//! Checks that the agent's ports are free, and finds the process that uses one.

use std::fs;
use std::net::{SocketAddr, TcpListener, UdpSocket};

use anyhow::{Context, Result, bail};
use netlink::Netlink;

/// A process with a socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// Its command name.
    pub name: String,
    /// Its process ID.
    pub pid: u32,
}

impl std::fmt::Display for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (pid {})", self.name, self.pid)
    }
}

/// Fails if another process listens at the address. The error names that process.
pub(super) fn check_listen(address: SocketAddr) -> Result<()> {
    TcpListener::bind(address).map(drop).with_context(|| match holder("tcp", address.port()) {
        Some(holder) => format!("listen on {address}, which {holder} has"),
        None => format!("listen on {address}"),
    })
}

/// Fails if another process or device uses the tunnel's UDP port. The error names it.
pub(super) fn check(port: u16, netlink: &mut Netlink) -> Result<()> {
    let links = netlink.links()?;
    let tunnel = |link: &&netlink::Link| link.tunnel_port() == Some(port);
    // The agent's own device of an earlier run uses the port; this agent takes it over.
    if links.iter().filter(tunnel).any(|link| datapath::SHARED_DEVICES.contains(&link.name.as_str())) {
        return Ok(());
    }
    if let Some(other) = links.iter().find(tunnel) {
        bail!(
            "--tunnel-port {port} is in use by device {}: remove the device, or choose another port for all nodes",
            other.name
        );
    }
    if UdpSocket::bind(("0.0.0.0", port)).is_ok() {
        return Ok(());
    }
    bail!(
        "--tunnel-port {port} is in use by {}: end it, or choose another port for all nodes",
        holder("udp", port).map_or_else(|| "another socket".to_owned(), |holder| holder.to_string())
    )
}

/// Returns the process that has a socket on a port; for TCP, a listening one.
pub fn holder(protocol: &str, port: u16) -> Option<Holder> {
    let socket = [protocol, &format!("{protocol}6")].iter().find_map(|table| {
        let text = fs::read_to_string(format!("/proc/thread-self/net/{table}")).ok()?;
        text.lines().skip(1).find_map(|line| inode(line, port))
    })?;
    let link = format!("socket:[{socket}]");
    for process in fs::read_dir("/proc").ok()?.flatten() {
        // Skip entries that are not processes, and /proc/self.
        let Ok(pid) = process.file_name().to_string_lossy().parse() else { continue };
        let files = fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten();
        if files.into_iter().any(|file| fs::read_link(file.path()).is_ok_and(|target| *target == *link)) {
            let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            return Some(Holder { name: name.trim().to_owned(), pid });
        }
    }
    None
}

/// Socket states in `/proc/net`: 0A is a listening TCP socket, 07 an unconnected UDP socket.
const ACCEPTS: [&str; 2] = ["0A", "07"];

/// Returns the inode in a line of `/proc/net/udp` or `tcp`, if the socket receives on this local port.
fn inode(line: &str, port: u16) -> Option<u64> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let local = fields.get(1)?.rsplit_once(':')?.1;
    (u16::from_str_radix(local, 16).ok()? == port).then_some(())?;
    ACCEPTS.contains(fields.get(3)?).then(|| fields.get(9)?.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_of_a_port_is_named() {
        let held = UdpSocket::bind(("127.0.0.1", 0)).unwrap();
        let port = held.local_addr().unwrap().port();
        assert_eq!(holder("udp", port).unwrap().pid, std::process::id());
        drop(held);
        assert_eq!(holder("udp", port), None);
        let held = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let error = format!("{:#}", check_listen(held.local_addr().unwrap()).unwrap_err());
        assert!(error.contains(&format!("(pid {}) has: Address already in use", std::process::id())), "{error}");
    }
}

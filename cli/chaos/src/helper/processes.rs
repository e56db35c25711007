//! Finds Causeway's processes and their ports in /proc.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};

use nix::unistd::Pid;

use crate::fault::Component;
use crate::protocol::Process;

const LISTEN: &str = "0A";
const ESTABLISHED: &str = "01";

/// The processes of the program `causeway`, each with its arguments.
pub(super) fn with_arguments() -> impl Iterator<Item = (Pid, Vec<String>)> {
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        fs::read_to_string(entry.path().join("comm")).ok().filter(|name| name == "causeway\n")?;
        let line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
        Some((pid, line.split_terminator('\0').skip(1).map(str::to_owned).collect()))
    })
}

/// Those of this node. Any pod or user may run a program of the same name, but not in the node's own namespaces.
fn of_node() -> impl Iterator<Item = (Pid, Vec<String>)> {
    let namespaces =
        |process: &str| ["net", "user"].map(|kind| fs::read_link(format!("/proc/{process}/ns/{kind}")).ok());
    let own = namespaces("self");
    with_arguments().filter(move |(pid, _)| namespaces(&pid.to_string()) == own)
}

pub(super) fn other_helpers() -> impl Iterator<Item = Pid> {
    of_node()
        .filter(|(pid, words)| *pid != Pid::this() && words.starts_with(&["chaos".into(), "helper".into()]))
        .map(|it| it.0)
}

fn components() -> impl Iterator<Item = (Pid, Component)> {
    of_node().filter_map(|(pid, words)| {
        let component = match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            // The helper enters the agent's files and runs its program, so the agent must be no less than the helper.
            ["agent", ..] if is_administrator(pid) => Component::Agent,
            ["operator", ..] => Component::Operator,
            ["kvstore", "serve", ..] => Component::Store,
            ["clustermesh-apiserver", "clustermesh", ..] => Component::ApiServer,
            ["clustermesh-apiserver", "kvstoremesh", ..] => Component::Mirror,
            _ => return None,
        };
        Some((pid, component))
    })
}

pub(super) fn of(component: Component) -> Vec<Pid> {
    components().filter(|(_, found)| *found == component).map(|(pid, _)| pid).collect()
}

/// Whether it has `CAP_SYS_ADMIN`.
fn is_administrator(pid: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let rights = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    rights.is_some_and(|rights| rights & 1 << 21 != 0)
}

pub(super) fn describe() -> Vec<Process> {
    let tables =
        ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/self/net/{name}")).unwrap_or_default()).concat();
    let describe = |(pid, component): (Pid, Component)| {
        let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        let open: BTreeSet<String> =
            files.filter_map(|file| Some(fs::read_link(file.path()).ok()?.to_str()?.to_owned())).collect();
        let (ports, peers) = sockets(&tables, |inode| open.contains(&format!("socket:[{inode}]")));
        Process { pid: pid.as_raw(), component, ports, peers }
    };
    components().map(describe).collect()
}

/// The ports and peers of a [`Process`]. What listens on loopback beside other ports is for health checks, and is left out.
fn sockets(tables: &str, is_own: impl Fn(&str) -> bool) -> (Vec<u16>, Vec<SocketAddr>) {
    let (mut listening, mut peers) = (Vec::new(), BTreeSet::new());
    for line in tables.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, _, LISTEN, _, _, _, _, _, inode, ..] if is_own(inode) => listening.extend(address(local)),
            [_, _, remote, ESTABLISHED, _, _, _, _, _, inode, ..] if is_own(inode) => peers.extend(address(remote)),
            _ => {}
        }
    }
    let has_other = listening.iter().any(|at| !at.ip().is_loopback());
    let ports: BTreeSet<u16> =
        listening.iter().filter(|at| !has_other || !at.ip().is_loopback()).map(SocketAddr::port).collect();
    (ports.iter().copied().collect(), peers.into_iter().filter(|peer| ports.contains(&peer.port())).collect())
}

/// The kernel prints an address as words of 32 bits in the machine's byte order.
fn address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..ip.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ip = <[u8; 4]>::try_from(&bytes[..])
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
    Some(SocketAddr::new(ip.ok()?.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_ports_and_the_peers_at_them_are_found() {
        let row = |local, remote, state, inode| format!("0: {local} {remote} {state} 0:0 0:0 0 0 0 {inode} 1\n");
        let tables = [
            row("0100000A:094C", "00000000:0000", LISTEN, 1),
            row("0100007F:094D", "00000000:0000", LISTEN, 2),
            row("00000000:192B", "00000000:0000", LISTEN, 9),
            row("0100000A:C000", "0000000000000000FFFF00000200000A:094C", ESTABLISHED, 3),
            row("0100000A:C001", "0300000A:192B", ESTABLISHED, 4),
        ];
        assert_eq!(
            sockets(&tables.concat(), |inode| inode != "9"),
            (vec![2380], vec!["10.0.0.2:2380".parse().unwrap()])
        );
    }
}

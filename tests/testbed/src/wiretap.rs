//! Listens on the underlay, as somebody between the nodes could, and notes what can be read there.

use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use anyhow::{Context, Result, anyhow, ensure};
use ipnet::IpNet;
use netlink::Namespace;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket, sockopt};
use nix::sys::time::TimeVal;

use crate::Plan;

const TUNNEL_PORTS: [u16; 2] = [8472, 6081];
const WIREGUARD_PORTS: [u16; 2] = [51_871, 51_872];
const ESP: u8 = 50;
/// What the test bed's streams and datagrams are filled with.
const PAYLOAD: [u8; 12] = [20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31];

/// A capture that is running.
#[derive(Debug)]
pub struct Wiretap {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Heard>,
}

/// Where a capture listens, and whose packets count.
#[derive(Debug, Clone)]
pub struct Tapped {
    /// The name or path of the network namespace that all packets pass.
    pub netns: String,
    /// The addresses of nodes.
    pub nodes: Vec<IpAddr>,
    /// The ranges of pods.
    pub pods: Vec<IpNet>,
}

/// The packets between nodes and their pods.
#[derive(Debug, Default)]
pub struct Heard {
    /// Those of WireGuard and ESP.
    pub encrypted: u64,
    /// How many of those were fragments.
    pub fragments: u64,
    /// The first of those that have a pod's address, a tunnel's port or a test's payload.
    pub clear: Vec<String>,
}

impl Tapped {
    /// The underlay of a mesh, with all its nodes and pods.
    pub fn of(plan: &Plan) -> Self {
        let all = || plan.clusters.iter().flat_map(|cluster| &cluster.nodes);
        Self {
            netns: plan.underlay.clone(),
            nodes: all().flat_map(|node| [node.ipv4.into(), node.ipv6.into()]).collect(),
            pods: all().flat_map(|node| [node.range4, node.range6]).collect(),
        }
    }
}

impl Wiretap {
    /// # Errors
    ///
    /// When the socket cannot be opened.
    pub fn start(plan: &Plan) -> Result<Self> {
        Self::at(Tapped::of(plan))
    }

    /// # Errors
    ///
    /// When the socket cannot be opened.
    pub fn at(tapped: Tapped) -> Result<Self> {
        let open = || socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll);
        let socket = Namespace::open(&tapped.netns)?.enter(open)?.context("open a raw socket on the underlay")?;
        setsockopt(&socket, sockopt::RcvBufForce, &(64 << 20))?;
        setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(0, 50_000))?;
        let is_over = Arc::new(AtomicBool::new(false));
        let end = Arc::downgrade(&is_over);
        let thread = std::thread::spawn(move || {
            let (mut heard, mut buffer) = (Heard::default(), vec![0; 2048]);
            while let Some(is_over) = end.upgrade().map(|it| it.load(Ordering::Relaxed)) {
                if is_over {
                    // What has been captured is still read. On a slow machine, more would arrive for ever.
                    _ = setsockopt(&socket, sockopt::RcvBufForce, &0);
                }
                let flags = if is_over { MsgFlags::MSG_DONTWAIT } else { MsgFlags::empty() };
                match recv(socket.as_raw_fd(), &mut buffer, flags) {
                    Ok(length) => _ = heard.note(&tapped, &buffer[..length]),
                    Err(_) if is_over => break,
                    Err(_) => {}
                }
            }
            heard
        });
        Ok(Self { is_over, thread })
    }

    /// # Errors
    ///
    /// When its thread has died.
    pub fn stop(self) -> Result<Heard> {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the capture has died"))
    }
}

impl Heard {
    /// Fails unless there were packets, and all were encrypted.
    ///
    /// # Errors
    ///
    /// What was in the clear.
    pub fn check_encrypted(&self) -> Result<()> {
        ensure!(self.clear.is_empty(), "in the clear on the underlay: {}", self.clear.join("; "));
        ensure!(self.encrypted > 0, "the capture has no encrypted packet either");
        Ok(())
    }

    fn note(&mut self, tapped: &Tapped, frame: &[u8]) -> Option<()> {
        let ip = frame.get(14..)?;
        let word = |at: usize| Some(u16::from_be_bytes(*ip.get(at..)?.first_chunk()?));
        let v4 = |at: usize| Some(IpAddr::from(*ip.get(at..)?.first_chunk::<4>()?));
        let v6 = |at: usize| Some(IpAddr::from(*ip.get(at..)?.first_chunk::<16>()?));
        let (ends, protocol, l4, is_fragment) = match frame[12..14] {
            [8, 0] => ([v4(12)?, v4(16)?], ip[9], usize::from(ip[0] & 15) * 4, word(6)? & 0x3fff != 0),
            [0x86, 0xdd] if *ip.get(6)? == 44 => ([v6(8)?, v6(24)?], *ip.get(40)?, 48, true),
            [0x86, 0xdd] => ([v6(8)?, v6(24)?], ip[6], 40, false),
            _ => return None,
        };
        let is_pod = |ip: &IpAddr| tapped.pods.iter().any(|range| range.contains(ip));
        let is_node = |ip: &IpAddr| tapped.nodes.contains(ip);
        // What a host outside sends or gets cannot be encrypted.
        ends.iter().all(|ip| is_pod(ip) || is_node(ip)).then_some(())?;
        let port = word(l4 + 2).unwrap_or_default();
        let has_port = |ports: [u16; 2]| protocol == 17 && ports.contains(&port);
        if ends.iter().any(is_pod) || (has_port(TUNNEL_PORTS) && !is_fragment) || ip.windows(12).any(|it| it == PAYLOAD)
        {
            let line = format!("{} > {} port {port}, protocol {protocol}", ends[0], ends[1]);
            self.clear.extend((self.clear.len() < 8 && !self.clear.contains(&line)).then_some(line));
        } else if protocol == ESP || has_port(WIREGUARD_PORTS) {
            self.encrypted += 1;
            self.fragments += u64::from(is_fragment);
        }
        Some(())
    }
}

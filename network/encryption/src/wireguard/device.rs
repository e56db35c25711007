//! One WireGuard device, of the kernel or of a program.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use datapath::encryption::ENCRYPTED_MARK;
use netlink::{LinkKind, Netlink};
use socket2::{Domain, Socket, Type};

use super::key::{PrivateKey, PublicKey};
use super::lapses::Lapses;
use super::strays::Strays;
use super::{Allowed, kernel, userspace};
use crate::Config;
use crate::kernel_rows::KernelRows;

/// The pause between two readings, for each peer. A node that is down must not make every round read thousands of peers.
const READING_PAUSE: Duration = Duration::from_micros(200);

/// What is set for a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct PeerConfig {
    pub(super) endpoint: Option<SocketAddr>,
    pub(super) allowed: Allowed,
    /// In seconds.
    pub(super) keepalive: u16,
}

#[derive(Default)]
pub(super) struct PeerState {
    pub(super) config: PeerConfig,
    /// The last one, in seconds since 1970; 0 for none.
    pub(super) handshake: i64,
    pub(super) received: u64,
    pub(super) sent: u64,
}

/// What a device reports.
#[derive(Default)]
pub(super) struct State {
    pub(super) key: Option<PrivateKey>,
    pub(super) port: u16,
    pub(super) mark: u32,
    pub(super) peers: BTreeMap<PublicKey, PeerState>,
}

/// A request to a device.
pub(super) enum Change<'a> {
    /// Removes all peers too, so that no handshake with another key counts.
    Identity {
        key: &'a PrivateKey,
        port: u16,
        mark: u32,
    },
    /// Its addresses are added to those that it has, and taken from any other peer.
    Peer(PublicKey, PeerConfig),
    Remove(PublicKey),
}

/// What plans look at.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) peers: &'a BTreeMap<PublicKey, PeerConfig>,
    pub(super) handshakes: &'a BTreeMap<PublicKey, i64>,
}

pub(super) struct Device {
    pub(super) name: &'static str,
    pub(super) index: u32,
    pub(super) port: u16,
    folder: PathBuf,
    program: Option<userspace::Program>,
    peers: KernelRows<PublicKey, PeerConfig>,
    /// Of the peers that have had one.
    handshakes: BTreeMap<PublicKey, i64>,
    pub(super) lapses: Lapses,
    strays: Strays,
    next_reading: Option<Instant>,
}

impl View<'_> {
    pub(super) fn has_answered(&self, key: &PublicKey) -> bool {
        self.handshakes.contains_key(key)
    }
}

impl Device {
    pub(super) fn new(name: &'static str, port: u16, config: &Config) -> Self {
        let (peers, handshakes, lapses, strays) = Default::default();
        let folder = config.state_dir.join("wireguard");
        Self { name, index: 0, port, folder, program: None, peers, handshakes, lapses, strays, next_reading: None }
    }

    pub(super) fn view(&self) -> View<'_> {
        View { peers: &self.peers.rows, handshakes: &self.handshakes }
    }

    pub(super) fn is_userspace(&self) -> bool {
        self.program.is_some()
    }

    pub(super) fn ensure(&mut self, config: &Config, netlink: &mut Netlink) -> Result<()> {
        if netlink.find_link(self.name)?.is_none() {
            self.program = None;
            match netlink.create_wireguard(self.name) {
                Err(error) if error.is_unsupported() => {
                    self.program =
                        Some(userspace::Program::start(&config.options.wireguard_program, &self.folder, self.name)?);
                }
                made => made?,
            }
        }
        let link = netlink.link(self.name)?;
        if self.program.is_none() && link.kind != LinkKind::Other("wireguard".to_owned()) {
            self.program = Some(userspace::Program::running(&self.folder, self.name));
        }
        // Below 1,280 bytes a device has no IPv6.
        let mtu = config.datapath.device_mtu.saturating_sub(datapath::Encryption::Wireguard.overhead()).max(1280);
        if link.mtu != mtu {
            netlink.set_mtu(link.index, mtu)?;
        }
        if link.index != self.index {
            for (name, value) in [("rp_filter", "0"), ("accept_local", "1"), ("send_redirects", "0")] {
                netlink::pin_sysctl(&format!("net/ipv4/conf/{}/{name}", self.name), value)?;
            }
            // The kernel would give a TUN device an address, and ask for routers.
            netlink::write_sysctl_if_exists(&format!("net/ipv6/conf/{}/addr_gen_mode", self.name), "1")?;
        }
        if !link.up {
            netlink.set_up(link.index)?;
        }
        self.index = link.index;
        Ok(())
    }

    pub(super) fn expects_news(&self, now: Instant) -> bool {
        let lacks_handshake = self.handshakes.len() < self.peers.rows.len() || self.lapses.has_any();
        (lacks_handshake || self.strays.has_any()) && self.next_reading.is_none_or(|at| now >= at)
    }

    pub(super) fn get(&self) -> Result<State> {
        self.program.as_ref().map_or_else(|| kernel::get(self.name), userspace::Program::get)
    }

    fn set(&self, changes: &[Change<'_>]) -> Result<()> {
        match &self.program {
            _ if changes.is_empty() => Ok(()),
            Some(program) => program.set(changes),
            None => kernel::set(self.name, changes),
        }
    }

    /// Reads the peers, and gives the device its key if it has another.
    pub(super) fn read(&mut self, key: &PrivateKey, now: Instant) -> Result<()> {
        let mut state = self.get()?;
        let (port, mark) = (self.port, ENCRYPTED_MARK.0);
        if (state.key.as_ref(), state.port, state.mark) != (Some(key), port, mark) {
            self.set(&[Change::Identity { key, port, mark }])?;
            state.peers.clear();
        }
        self.next_reading = Some(now + READING_PAUSE * state.peers.len() as u32);
        self.handshakes = state.peers.iter().map(|(key, peer)| (*key, peer.handshake)).filter(|it| it.1 > 0).collect();
        let seconds = runtime::wall().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs();
        self.lapses.read(&state.peers, seconds.cast_signed());
        let recorded = |key: &PublicKey| self.peers.rows.get(key).and_then(|known| known.endpoint);
        let roamed = state.peers.iter().filter(|(key, peer)| recorded(key) != peer.config.endpoint);
        self.strays.read(roamed, has_route, now);
        // A peer's endpoint follows its packets. It is set again only if its node says another, or if it does not answer.
        let config = |(key, peer): (PublicKey, PeerState)| {
            let known = recorded(&key).filter(|_| !self.strays.is_lost(&key, now));
            (key, PeerConfig { endpoint: known.or(peer.config.endpoint), ..peer.config })
        };
        let peers = state.peers.into_iter().map(config).collect();
        self.peers.read(peers);
        Ok(())
    }

    pub(super) fn write(&mut self, wanted: &BTreeMap<PublicKey, PeerConfig>, is_complete: bool) -> Result<()> {
        let before = wanted.iter().filter_map(|(key, peer)| Some((self.peers.rows.get(key)?, peer)));
        let mut dropped: Allowed =
            before.flat_map(|(old, new)| old.allowed.difference(&new.allowed).copied()).collect();
        let steps = self.peers.steps(wanted, is_complete);
        dropped.retain(|range| !steps.put.iter().any(|(_, peer)| peer.allowed.contains(range)));
        let mut changes: Vec<_> = steps.put.into_iter().map(|(key, peer)| Change::Peer(key, peer)).collect();
        // Replacing a peer's list would drop packets meanwhile. So what it loses moves to another peer, which is then removed.
        if !dropped.is_empty() {
            let bin = PrivateKey::random().public();
            changes.extend([
                Change::Peer(bin, PeerConfig { allowed: dropped, ..PeerConfig::default() }),
                Change::Remove(bin),
            ]);
        }
        for key in steps.delete {
            self.handshakes.remove(&key);
            changes.push(Change::Remove(key));
        }
        self.set(&changes)
    }
}

/// Whether WireGuard's own packets have a way there. Nothing is sent.
fn has_route(to: SocketAddr) -> bool {
    let socket = Socket::new(Domain::for_address(to), Type::DGRAM, None);
    let marked = socket.and_then(|socket| socket.set_mark(ENCRYPTED_MARK.0).map(|()| socket));
    // A socket that cannot be made says nothing about routes.
    marked.ok().is_none_or(|socket| socket.connect(&to.into()).is_ok())
}

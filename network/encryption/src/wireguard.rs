//! WireGuard: a device as Cilium has it, and a spare one that carries the packets while a key is replaced.

mod device;
mod kernel;
mod key;
mod lapses;
mod plan;
mod rotation;
mod routes;
mod sources;
mod strays;
mod userspace;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api::{WireguardInterface, WireguardPeer, WireguardStatus};
use datapath::WIREGUARD_DEVICES;
use datapath::encryption::{Maps, WIREGUARD_PORTS};
use model::{AddressKind, Node};
use netlink::Netlink;
use tables::Alarm;

use self::device::Device;
use self::key::{Keys, PublicKey};
use self::plan::{MAIN, SPARE};
use self::rotation::{Phase, Rotation, Step};
use self::routes::Routes;
use crate::obstacle::Obstacle;
use crate::peer::{self, Peer};
use crate::published::{ROTATION, SPARE_KEY, WIREGUARD_KEY_ID};
use crate::reconciler::Round;
use crate::{Config, Published};

/// How long the first handshake of a new peer is looked for at short intervals.
const EXPECTED: Duration = Duration::from_secs(10);

pub(crate) struct Wireguard {
    file: PathBuf,
    keys: Keys,
    devices: [Device; 2],
    routes: Routes,
    rotation: Rotation,
    /// Why the last step of a rotation was not taken.
    rotation_error: Option<String>,
    /// Since when each peer of the main device has been without its first handshake.
    silent: BTreeMap<PublicKey, Instant>,
}

pub(crate) fn remove() -> Result<()> {
    let mut netlink = Netlink::open()?;
    routes::remove(&mut netlink)?;
    // A program that stands in for the kernel ends with its device.
    WIREGUARD_DEVICES.into_iter().try_for_each(|name| netlink.delete_link_if_exists(name).map(drop))?;
    Ok(())
}

impl Wireguard {
    pub(crate) fn open(config: &Config, maps: &mut Maps) -> Result<Self> {
        let file = config.lib_dir.join("wireguard-keys.json");
        let keys = Keys::read_or_make(&file, &peer::name(&config.own))?;
        let devices = [MAIN, SPARE].map(|at| Device::new(WIREGUARD_DEVICES[at], WIREGUARD_PORTS[at], config));
        let (routes, rotation, silent) = Default::default();
        let mut wireguard = Self { file, keys, devices, routes, rotation, rotation_error: None, silent };
        wireguard.read(config, maps, true, runtime::now())?;
        if wireguard.devices[MAIN].is_userspace() {
            tracing::warn!("this kernel has no WireGuard, so a slower program encrypts");
        }
        Ok(wireguard)
    }

    /// Makes the devices if they are missing, and reads them if `compares` or something is expected of a peer.
    pub(crate) fn read(&mut self, config: &Config, maps: &mut Maps, compares: bool, now: Instant) -> Result<()> {
        let mut netlink = Netlink::open()?;
        let before = self.indexes();
        for device in &mut self.devices {
            device.ensure(config, &mut netlink).with_context(|| format!("make {}", device.name))?;
        }
        let compares = compares || before != self.indexes();
        if compares {
            maps.set_wireguard_devices(self.indexes())?;
            self.routes.read(&mut netlink)?;
        }
        for (device, key) in self.devices.iter_mut().zip(&self.keys.private) {
            if compares || device.expects_news(now) {
                let what =
                    |device: &Device| format!("set up {}, which needs the UDP port {}", device.name, device.port);
                device.read(key, now).with_context(|| what(device))?;
            }
        }
        Ok(())
    }

    /// Gives restored nodes the keys that the device has for them. Those are at least as new as the copy on disk.
    pub(crate) fn correct(&self, restored: &mut [&mut Arc<Node>]) {
        let peers = self.devices[MAIN].view().peers;
        let by_range: BTreeMap<_, _> =
            peers.iter().flat_map(|(key, peer)| peer.allowed.iter().map(move |range| (range, key))).collect();
        for node in restored {
            let key = node.ips(AddressKind::InternalIp).find_map(|ip| by_range.get(&ipnet::IpNet::from(ip)));
            if let Some(key) = key.filter(|key| PublicKey::parse(&node.wireguard_pub_key) != Some(***key)) {
                Arc::make_mut(node).wireguard_pub_key = key.to_string().into();
            }
        }
    }

    /// For each node, why it cannot be a peer.
    pub(crate) fn obstacles(&self, config: &Config, nodes: &[Arc<Node>]) -> Vec<Option<Obstacle>> {
        plan::obstacles(config, self.keys.public[MAIN], &self.devices[MAIN].view(), nodes)
    }

    pub(crate) fn write(&mut self, config: &Config, round: &Round<'_>) -> Result<()> {
        self.rotate(round)?;
        let views = [self.devices[MAIN].view(), self.devices[SPARE].view()];
        let plan = plan::plan(config, self.keys.phase, round.peers, &views);
        for (device, wanted) in self.devices.iter_mut().zip(&plan.peers) {
            device.write(wanted, round.is_complete).with_context(|| format!("set the peers of {}", device.name))?;
        }
        let since = std::mem::take(&mut self.silent);
        let silent = plan.peers[MAIN].keys().filter(|key| !self.devices[MAIN].view().has_answered(key));
        self.silent = silent.map(|key| (*key, since.get(key).copied().unwrap_or(round.now))).collect();
        let indexes = self.indexes();
        self.routes.write(config, round, &Vec::from_iter(plan.ways.iter().map(|at| indexes[*at])), indexes[MAIN])
    }

    fn rotate(&mut self, round: &Round<'_>) -> Result<()> {
        let views = [self.devices[MAIN].view(), self.devices[SPARE].view()];
        let Some(Step { phase, replaced }) = self.rotation.step(self.keys.phase, round, &views) else { return Ok(()) };
        // Saved first. After a crash, reading a device corrects its key.
        match self.keys.save_next(&self.file, phase, replaced) {
            Ok(keys) => self.keys = keys,
            // Peers must still be followed. A rotation that has begun tries again.
            Err(error) => {
                self.rotation_error = Some(format!("{error:#}"));
                return Ok(());
            }
        }
        self.rotation_error = None;
        tracing::info!(phase = phase.map_or("done", Phase::name), "replacing the WireGuard keys");
        replaced.map_or(Ok(()), |at| self.devices[at].read(&self.keys.private[at], round.now))
    }

    pub(crate) fn request_rotation(&mut self, force: bool) {
        self.rotation_error = None;
        self.rotation.request(self.keys.phase, force);
    }

    pub(crate) fn has_answered(&self, node: &Node) -> bool {
        PublicKey::parse(&node.wireguard_pub_key).is_some_and(|key| self.devices[MAIN].view().has_answered(&key))
    }

    /// During a rotation the spare device carries the packets.
    pub(crate) fn has_any_handshake(&self, peer: &Peer) -> bool {
        let mut devices = self.devices.iter().zip(keys_of(peer));
        devices.any(|(device, key)| key.is_some_and(|key| device.view().has_answered(&key) && !device.lapses.has(&key)))
    }

    /// Whether it has answered once, and does no longer.
    pub(crate) fn has_lapsed(&self, node: &Node) -> bool {
        PublicKey::parse(&node.wireguard_pub_key).is_some_and(|key| self.devices[MAIN].lapses.has(&key))
    }

    pub(crate) fn silent_since(&self, node: &Node) -> Option<Instant> {
        self.silent.get(&PublicKey::parse(&node.wireguard_pub_key)?).copied()
    }

    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.keys.phase.is_some()
            || self.rotation.is_requested()
            || !self.devices[SPARE].view().peers.is_empty()
            || self.silent.values().any(|since| now - *since < EXPECTED)
    }

    pub(crate) fn published(&self, config: &Config) -> Published {
        let mut annotations = vec![(SPARE_KEY, self.keys.public[SPARE].to_string())];
        annotations.extend(self.keys.phase.map(|phase| (ROTATION, phase.name().to_owned())));
        Published {
            key_id: WIREGUARD_KEY_ID,
            wireguard_key: self.keys.public[MAIN].to_string(),
            annotations,
            opt_out: config.options.encrypt_node.then(|| config.options.node_encryption_opt_out_labels.clone()),
            ..Published::default()
        }
    }

    pub(crate) fn notice(&self) -> Option<Alarm> {
        let text = "this kernel has no WireGuard, so a program encrypts, which is slower; install the module wireguard";
        self.devices[MAIN].is_userspace().then(|| Alarm::notice("encryption/userspace", text.to_owned()))
    }

    /// A rotation gets a notice if it has failed, or has waited for longer than `patience`.
    pub(crate) fn rotation_notice(&self, now: Instant, patience: Duration) -> Option<Alarm> {
        let waiting = self.rotation.waits_since().filter(|since| now - *since > patience).map(|_| {
            let first = self.rotation.waits_for().first().map_or("", String::as_str);
            format!(
                "the rotation of the key waits for {first}: let UDP {} through, and see to it that the stores are reached; \
                 `causeway encrypt rotate-key --force` does not wait",
                WIREGUARD_PORTS[SPARE]
            )
        });
        self.rotation_failure().or(waiting).map(|text| Alarm::notice("encryption/rotation", text))
    }

    fn rotation_failure(&self) -> Option<String> {
        let error = self.rotation_error.as_ref()?;
        let advice = match self.keys.phase {
            Some(_) => "the rotation goes on when that is mended",
            None => "the old key stays: mend that, and run `causeway encrypt rotate-key` again",
        };
        Some(format!("cannot {error}; {advice}"))
    }

    pub(crate) fn status(&self, config: &Config, own: &Node) -> Result<WireguardStatus> {
        let interface = |at: usize| {
            let peer = |(key, peer): (PublicKey, device::PeerState)| WireguardPeer {
                public_key: key.to_string(),
                endpoint: peer.config.endpoint.map(|it| it.to_string()).unwrap_or_default(),
                last_handshake_time: match peer.handshake {
                    0 => String::new(),
                    at => jiff::Timestamp::from_second(at).unwrap_or_default().to_string(),
                },
                transfer_rx: peer.received,
                transfer_tx: peer.sent,
                allowed_ips: peer.config.allowed.iter().map(ToString::to_string).collect(),
            };
            let peers: Vec<_> = self.devices[at].get()?.peers.into_iter().map(peer).collect();
            let (name, public_key) = (WIREGUARD_DEVICES[at].to_owned(), self.keys.public[at].to_string());
            anyhow::Ok(WireguardInterface {
                name,
                listen_port: WIREGUARD_PORTS[at],
                public_key,
                peer_count: peers.len(),
                peers,
            })
        };
        let node_encryption = match (config.options.encrypt_node, peer::scope(own)) {
            (false, _) => "Disabled",
            (true, Some("nodes")) => "Enabled",
            (true, _) => "OptedOut",
        };
        let requested = self.rotation.is_requested().then_some("requested");
        Ok(WireguardStatus {
            node_encryption: node_encryption.to_owned(),
            implementation: if self.devices[MAIN].is_userspace() { "userspace" } else { "kernel" }.to_owned(),
            rotation: self.keys.phase.map(Phase::name).or(requested).unwrap_or_default().to_owned(),
            rotation_waits_for: self.rotation.waits_for().to_vec(),
            rotation_error: self.rotation_failure().unwrap_or_default(),
            interfaces: vec![interface(MAIN)?, interface(SPARE)?],
        })
    }

    fn indexes(&self) -> [u32; 2] {
        [self.devices[MAIN].index, self.devices[SPARE].index]
    }
}

/// The keys of a peer's two devices. Nodes of Cilium have no spare one.
fn keys_of(peer: &Peer) -> [Option<PublicKey>; 2] {
    let spare = peer.node.annotations.get(SPARE_KEY).map_or("", String::as_str);
    [&*peer.node.wireguard_pub_key, spare].map(|text| PublicKey::parse(text).filter(|_| peer.obstacle.is_none()))
}

/// The addresses that a peer may send from.
type Allowed = BTreeSet<ipnet::IpNet>;

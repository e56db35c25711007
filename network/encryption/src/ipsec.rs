//! IPsec as Cilium has it on the wire: ESP in tunnel mode between the nodes' addresses, with a key for each direction.

mod epoch;
mod key;
mod keyring;
mod xfrm;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api::IpsecStatus;
use datapath::encryption::ipsec_mark;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use model::{AddressKind, Node, Source};
use tables::Alarm;

use self::epoch::Epoch;
use self::key::Key;
use self::keyring::Keyring;
use self::xfrm::{Direction, Flows, State, StateId, Xfrm};
use crate::guard::Rows;
use crate::kernel_rows::KernelRows;
use crate::obstacle::Obstacle;
use crate::peer::Peer;
use crate::published::IPSEC_KEYS;
use crate::reconciler::Round;
use crate::{Config, Published, net};

/// How long a node that was reached in the clear has to learn of us. IPsec has no handshake that would tell.
const SETTLE: Duration = Duration::from_secs(10);
const BOOT_ID_LEN: usize = 36;

pub(crate) struct Ipsec {
    keyring: Keyring,
    epoch: Epoch,
    /// Why the key file is not in use.
    file_error: Option<String>,
    /// They stay as long as their key, even if their node leaves the store, because to make one again needs a new [`Epoch`].
    states: BTreeMap<StateId, State>,
    /// The boot of the other node for which the states to an address were last checked.
    checked: BTreeMap<StateId, Arc<str>>,
    policies: KernelRows<Flows, (StateId, u32)>,
    numbers: BTreeMap<IpAddr, u16>,
    /// The boots of other nodes, numbered in the order in which they appeared.
    boots: BTreeMap<Arc<str>, u64>,
    /// Since when a node that was reached in the clear has had a key.
    seen: BTreeMap<IpAddr, Instant>,
}

#[derive(PartialEq)]
enum Ensured {
    All,
    /// A state is missing that the kernel has had with the same key.
    WouldRepeatKey,
}

pub(crate) fn remove() -> Result<()> {
    let mut xfrm = match Xfrm::open() {
        Err(error) if error.is_unsupported() => return Ok(()),
        opened => opened?,
    };
    xfrm.policies()?.keys().try_for_each(|flows| xfrm.delete_policy(flows))?;
    Ok(xfrm.states()?.iter().try_for_each(|(id, (state, _))| xfrm.delete_state(id, state))?)
}

/// Returns whether there were any.
pub(crate) fn forget_keys(state_dir: &Path) -> Result<bool> {
    Keyring::forget(state_dir)
}

/// The kernel's counters of dropped packets, by their names.
pub(crate) fn errors() -> BTreeMap<String, u64> {
    let text = std::fs::read_to_string("/proc/thread-self/net/xfrm_stat").unwrap_or_default();
    let counter = |line: &str| {
        line.split_once(char::is_whitespace)
            .and_then(|(name, count)| Some((name.to_owned(), count.trim().parse().ok()?)))
    };
    text.lines().filter_map(counter).collect()
}

/// The labels `type` and `error` of Cilium's metric for a counter.
pub(crate) fn labels_of_error(name: &str) -> [String; 2] {
    let rest = name.trim_start_matches("Xfrm");
    let (kind, rest) =
        rest.strip_prefix("Out").map_or(("inbound", rest.trim_start_matches("In")), |rest| ("outbound", rest));
    let error = match rest {
        "Error" => "other",
        "BufferError" => "no_buffer",
        "HdrError" => "header",
        "NoStates" => "no_state",
        "StateProtoError" => "state_protocol",
        "StateModeError" => "state_mode",
        "StateSeqError" => "state_sequence",
        "StateExpired" => "state_expired",
        "StateMismatch" => "state_mismatched",
        "StateInvalid" => "state_invalid",
        "TmplMismatch" => "template_mismatched",
        "NoPols" => "no_policy",
        "PolBlock" => "policy_blocked",
        "PolError" => "policy",
        "PolDead" => "policy_dead",
        "FwdHdrError" => "forward_header",
        "AcquireError" => "acquire",
        "BundleGenError" => "bundle_generation",
        "BundleCheckError" => "bundle_check",
        newer => newer,
    };
    [kind.to_owned(), error.to_owned()]
}

impl Ipsec {
    pub(crate) fn open(config: &Config) -> Result<Self> {
        let mut keyring = Keyring::restore(&config.state_dir);
        let file_error = match keyring.follow(config, runtime::wall()) {
            Err(error) if keyring.keys().next().is_none() => return Err(error),
            followed => followed.err().map(|error| format!("{error:#}")),
        };
        let mut xfrm = Xfrm::open().context("this kernel has no IPsec: install its module xfrm_user")?;
        let newest = keyring.newest();
        xfrm.probe(newest).with_context(|| {
            format!("this kernel cannot use ESP with {}: install its module esp4 and those of that cipher, or use WireGuard", newest.algorithm())
        })?;
        let epoch = Epoch::open(&config.state_dir, &config.own.boot_id, !xfrm.states()?.is_empty())?;
        let (states, checked, policies, numbers, boots, seen) = Default::default();
        Ok(Self { keyring, epoch, file_error, states, checked, policies, numbers, boots, seen })
    }

    /// Reads the key file, and lets old keys expire. Returns whether the keys have changed.
    pub(crate) fn follow_keys(&mut self, config: &Config) -> Result<bool> {
        let before = self.fingerprints();
        if config.options.enable_ipsec_key_watcher {
            self.file_error = self.keyring.follow(config, runtime::wall()).err().map(|error| format!("{error:#}"));
        }
        self.keyring.expire(runtime::wall())?;
        Ok(before != self.fingerprints())
    }

    pub(crate) fn read(&mut self, config: &Config, compares: bool) -> Result<()> {
        self.follow_keys(config)?;
        self.epoch.follow(&self.keyring)?;
        if compares {
            let mut xfrm = Xfrm::open()?;
            self.states = xfrm.states()?.into_iter().map(|(id, (state, _))| (id, state)).collect();
            self.checked.retain(|id, _| self.states.contains_key(id));
            self.states.iter().try_for_each(|(id, state)| self.epoch.note(*id, state.request))?;
            let inbound = self.states.iter().filter_map(|(id, state)| Some((id.source, (state.mark? >> 16) as u16)));
            self.numbers = inbound.collect();
            self.policies.read(xfrm.policies()?);
        }
        Ok(())
    }

    pub(crate) fn published(&self) -> Published {
        Published {
            key_id: self.key_id(),
            boot_id: Some(Arc::clone(&self.epoch.id)),
            annotations: vec![(IPSEC_KEYS, self.fingerprints().join(","))],
            ..Published::default()
        }
    }

    /// `ID:FINGERPRINT` for each key.
    fn fingerprints(&self) -> Vec<String> {
        self.keyring.keys().map(|key| format!("{}:{}", key.id, key.fingerprint())).collect()
    }

    fn key_id(&self) -> u8 {
        self.keyring.newest().id
    }

    /// A restored node for which the kernel has states encrypts, whatever the copy on disk says.
    pub(crate) fn correct(&self, own: &Node, restored: &mut [&mut Arc<Node>]) {
        for node in restored.iter_mut().filter(|node| node.encryption_key == 0) {
            let has_state =
                |(source, destination)| self.states.contains_key(&StateId { source, destination, spi: self.key_id() });
            if pairs(own, node).any(has_state) {
                Arc::make_mut(node).encryption_key = self.key_id();
            }
        }
    }

    pub(crate) fn obstacle(&self, config: &Config, node: &Node) -> Option<Obstacle> {
        match node.encryption_key {
            _ if !node.wireguard_pub_key.is_empty() => Some(Obstacle::UsesWireguard),
            0 => Some(Obstacle::DoesNotEncrypt),
            16.. => Some(Obstacle::KeyIdOutOfRange),
            _ if node.boot_id.len() < BOOT_ID_LEN => Some(Obstacle::NoBootId),
            _ => pairs(&config.own, node).next().is_none().then_some(Obstacle::NoAddress),
        }
    }

    /// Whether a node that was reached in the clear can decrypt by now. It cannot before it has seen our own record.
    pub(crate) fn has_had_time(&mut self, peer: &Peer, is_beginning: bool, now: Instant) -> bool {
        let Some(address) = peer.addresses().next().filter(|_| !is_beginning) else { return false };
        now - *self.seen.entry(address).or_insert(now) >= SETTLE
    }

    pub(crate) fn trouble(&self, peer: &Peer) -> Option<&'static str> {
        match self.keyring.get(peer.node.encryption_key) {
            None => Some("this node does not have its key"),
            Some(_) => self.shares_no_key(peer).then_some("its key has the same id as ours, but another secret"),
        }
    }

    /// Cilium's nodes and those of 0.3.0 do not tell.
    pub(crate) fn shares_no_key(&self, peer: &Peer) -> bool {
        let Some(theirs) = peer.node.annotations.get(IPSEC_KEYS) else { return false };
        let used = self.keyring.get(peer.node.encryption_key).unwrap_or(self.keyring.newest());
        let wanted = format!("{}:{}", used.id, used.fingerprint());
        !theirs.split(',').any(|key| key == wanted)
    }

    /// Gives each address the number under which its packets find their states.
    pub(crate) fn number(&mut self, rows: &mut Rows) {
        let with_state: BTreeSet<_> = self.states.keys().map(|id| id.source).collect();
        self.numbers.retain(|address, _| rows.contains_key(address) || with_state.contains(address));
        let taken: BTreeSet<u16> = self.numbers.values().copied().collect();
        let mut free = (1..=u16::MAX).filter(|number| !taken.contains(number));
        for (address, row) in rows {
            if !self.numbers.contains_key(address) {
                self.numbers.extend(free.next().map(|number| (*address, number)));
            }
            row.number = self.numbers.get(address).copied().unwrap_or_default();
        }
    }

    pub(crate) fn write(&mut self, config: &Config, round: &Round<'_>) -> Result<()> {
        let mut xfrm = Xfrm::open()?;
        let usable = self.by_address(round.own, round.peers);
        let with_key: BTreeSet<_> = usable.values().flat_map(|peer| peer.addresses()).collect();
        self.seen.retain(|address, _| with_key.contains(address));
        let nodes = || usable.values().map(|peer| &*peer.node);
        if self.epoch.repeats_a_secret()
            || self.ensure_states(&mut xfrm, round.own, nodes())? == Ensured::WouldRepeatKey
        {
            tracing::warn!("IPsec states must be made again, so this node and all its peers derive new keys");
            self.checked.clear();
            std::mem::take(&mut self.states).iter().try_for_each(|(id, state)| xfrm.delete_state(id, state))?;
            self.epoch.renew()?;
            self.ensure_states(&mut xfrm, round.own, nodes())?;
        }
        let clear: BTreeSet<IpNet> =
            round.peers.iter().filter(|it| it.is_clear()).flat_map(Peer::destinations).collect();
        self.policies.disown(|flows, _| clear.contains(&flows.destination));
        let steps = self.policies.steps(&self.wanted_policies(config, round.own, &usable), round.is_complete);
        steps.put.iter().try_for_each(|(flows, (state, request))| xfrm.put_policy(flows, state, *request))?;
        steps.delete.iter().try_for_each(|flows| xfrm.delete_policy(flows))?;
        // A node that has turned encryption off has deleted its states, too.
        let plain = round.peers.iter().filter(|peer| peer.node.encryption_key == 0).flat_map(Peer::addresses);
        let plain: BTreeSet<_> = plain.filter(|address| !with_key.contains(address)).collect();
        let is_over = |id: &StateId, _: &mut State| {
            self.keyring.get(id.spi).is_none() || plain.contains(&id.source) || plain.contains(&id.destination)
        };
        for (id, state) in self.states.extract_if(.., is_over) {
            self.checked.remove(&id);
            xfrm.delete_state(&id, &state)?;
        }
        Ok(())
    }

    /// The nodes that can be peers. The record of one that was replaced may still have the same address: the boot that
    /// appeared later counts, and after a restart the one that the kernel has keys for.
    fn by_address<'a>(&mut self, own: &Node, peers: &'a [Peer]) -> BTreeMap<IpAddr, &'a Peer> {
        let before = std::mem::take(&mut self.boots);
        let next = before.values().max().map_or(0, |last| last + 1);
        let mut usable: BTreeMap<IpAddr, &Peer> = BTreeMap::new();
        for peer in peers.iter().filter(|peer| peer.obstacle.is_none()) {
            let Some((source, destination)) = pairs(own, &peer.node).next() else { continue };
            let is_in_kernel = || {
                let id = StateId { source, destination, spi: self.key_id() };
                let request =
                    xfrm::request_id(&derive(self.keyring.newest(), &id, [&self.epoch.id, &peer.node.boot_id]));
                self.states.get(&id).is_some_and(|state| state.request == request)
            };
            let boot = &peer.node.boot_id;
            let age = before.get(boot).copied().unwrap_or_else(|| next + u64::from(is_in_kernel()));
            self.boots.insert(Arc::clone(boot), age);
            let held = usable.entry(destination).or_insert(peer);
            if age > self.boots[&held.node.boot_id] {
                *held = peer;
            }
        }
        usable
    }

    fn ensure_states<'a>(
        &mut self,
        xfrm: &mut Xfrm,
        own: &Node,
        nodes: impl Iterator<Item = &'a Node>,
    ) -> Result<Ensured> {
        for node in nodes {
            if self.ensure_states_of(xfrm, own, node)? == Ensured::WouldRepeatKey {
                return Ok(Ensured::WouldRepeatKey);
            }
        }
        Ok(Ensured::All)
    }

    fn ensure_states_of(&mut self, xfrm: &mut Xfrm, own: &Node, node: &Node) -> Result<Ensured> {
        let own_boot = Arc::clone(&self.epoch.id);
        for ((local, remote), key) in pairs(own, node).flat_map(|pair| self.keyring.keys().map(move |key| (pair, key)))
        {
            let number = *self
                .numbers
                .get(&remote)
                .context("more than 65,535 addresses have had IPsec states: rotate the key")?;
            let (outbound, inbound) = ((local, &*own_boot), (remote, &*node.boot_id));
            for (from, to, mark) in [(inbound, outbound, Some(ipsec_mark(number))), (outbound, inbound, None)] {
                let id = StateId { source: from.0, destination: to.0, spi: key.id };
                // The copy on disk may be of an earlier boot than the state.
                let may_be_old = node.source == Source::Restored && self.states.contains_key(&id);
                if may_be_old || self.checked.get(&id) == Some(&node.boot_id) {
                    continue;
                }
                let key = derive(key, &id, [from.1, to.1]);
                let wanted = State { request: xfrm::request_id(&key), mark };
                if self.states.get(&id) != Some(&wanted) {
                    if self.epoch.has_had(id, wanted.request) {
                        return Ok(Ensured::WouldRepeatKey);
                    }
                    self.states.remove(&id).map_or(Ok(()), |old| xfrm.delete_state(&id, &old))?;
                    xfrm.add_state(&id, &wanted, &key)?;
                    self.states.insert(id, wanted);
                    self.epoch.note(id, wanted.request)?;
                }
                self.checked.insert(id, Arc::clone(&node.boot_id));
            }
        }
        Ok(Ensured::All)
    }

    fn wanted_policies(
        &self,
        config: &Config,
        own: &Node,
        peers: &BTreeMap<IpAddr, &Peer>,
    ) -> BTreeMap<Flows, (StateId, u32)> {
        let all = |ip: IpAddr| if ip.is_ipv4() { IpNet::from(Ipv4Net::default()) } else { Ipv6Net::default().into() };
        let mut policies = BTreeMap::new();
        for any in own.addresses.iter().map(|address| all(address.ip)) {
            // Without the first two, the kernel drops what it has decrypted.
            let exempt = config.datapath.native_routing.then_some(Direction::Out);
            for direction in [Direction::In, Direction::Forward].into_iter().chain(exempt) {
                let is_exempt = direction == Direction::Out;
                let flows = Flows { direction, source: any, destination: any, port: None, is_exempt };
                policies.insert(flows, (StateId::none(any), 0));
            }
        }
        for peer in peers.values().filter(|peer| peer.is_encrypted()) {
            // A node with a key that we do not have yet still has ours.
            let spi = self.keyring.get(peer.node.encryption_key).map_or(self.key_id(), |key| key.id);
            let state = |(source, destination)| {
                let id = StateId { source, destination, spi };
                Some((id, self.states.get(&id)?.request))
            };
            let states: Vec<_> = pairs(own, &peer.node).filter_map(state).collect();
            for state @ (id, _) in states.iter().filter(|_| config.datapath.uses_tunnel()) {
                let (source, port) = (all(id.source), Some(config.datapath.tunnel_port));
                policies.insert(
                    Flows {
                        direction: Direction::Out,
                        source,
                        destination: id.destination.into(),
                        port,
                        is_exempt: false,
                    },
                    *state,
                );
            }
            for theirs in peer.node.pod_cidrs().filter(|range| config.datapath.native_routing && range.bits() > 0) {
                let of_family = states.iter().find(|(id, _)| id.source.is_ipv4() == theirs.is_ipv4());
                for ours in own.pod_cidrs().filter(|ours| ours.family() == theirs.family()) {
                    let flows = Flows {
                        direction: Direction::Out,
                        source: net(ours),
                        destination: net(theirs),
                        port: None,
                        is_exempt: false,
                    };
                    policies.extend(of_family.or(states.first()).map(|state| (flows, *state)));
                }
            }
        }
        policies
    }

    /// Keys, states and policies.
    pub(crate) fn counts(&self) -> [usize; 3] {
        [self.keyring.keys().count(), self.states.len(), self.policies.rows.len()]
    }

    pub(crate) fn notice(&self) -> Option<Alarm> {
        let text = |error| format!("{error}; key {} stays in use", self.key_id());
        self.file_error.as_ref().map(|error| Alarm::notice("encryption/key-file", text(error)))
    }

    pub(crate) fn status(&self) -> Result<IpsecStatus> {
        let sent = Xfrm::open()?.states()?.into_values().map(|(_, sent)| sent).max().unwrap_or_default();
        let mut xfrm_errors = errors();
        xfrm_errors.retain(|_, count| *count > 0);
        Ok(IpsecStatus {
            key_id: self.key_id(),
            keys_in_use: self.keyring.keys().count(),
            max_seq_number: format!("{sent:#x}/{:#x}", u64::MAX),
            error_count: xfrm_errors.values().sum(),
            xfrm_errors,
        })
    }
}

/// `boots` are those of the sender and of the receiver.
fn derive(key: &Key, id: &StateId, boots: [&str; 2]) -> Key {
    key.derive(id.source, id.destination, boots.map(|boot| boot.as_bytes().get(..BOOT_ID_LEN).unwrap_or_default()))
}

/// Our address and theirs, for each family that both have.
fn pairs<'a>(own: &'a Node, node: &'a Node) -> impl Iterator<Item = (IpAddr, IpAddr)> + 'a {
    let first = |node: &Node, is_ipv4| node.ips(AddressKind::InternalIp).find(|ip| ip.is_ipv4() == is_ipv4);
    [true, false].into_iter().filter_map(move |is_ipv4| first(own, is_ipv4).zip(first(node, is_ipv4)))
}

//! One round: from the nodes to the maps, and to WireGuard or IPsec.

mod notices;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use api::{EncryptionOfNode, EncryptionStatus};
use datapath::Encryption as Kind;
use datapath::encryption::{EncryptedList, EncryptedRange, EncryptionPeer, Maps, RangeOrigin};
use model::{AddressKind, FloatingAddress, NewDefault, Node, Prefix, Source};
use netlink::{Address, LinkLayer, Netlink};
use statedb::Snapshot;
use tables::NodeRow;

use crate::guard::{self, Closed, Guard};
use crate::ipsec::Ipsec;
use crate::kernel_rows::KernelRows;
use crate::obstacle::Obstacle;
use crate::peer::{Limits, Peer};
use crate::removals::Removals;
use crate::steady_drops::SteadyDrops;
use crate::store_ports::{self, StorePorts};
use crate::wireguard::Wireguard;
use crate::{Config, Published, floating, pools};

/// How often the kernel is read, to undo what others have changed.
const COMPARE: Duration = Duration::from_secs(60);
/// How long unknown nodes are reached in the clear when encryption is turned on and a cluster cannot be read.
const BEGINNING: Duration = Duration::from_secs(120);

/// What a round works on.
pub(crate) struct Round<'a> {
    pub(crate) own: &'a Node,
    pub(crate) own_floating: &'a [FloatingAddress],
    /// The names of the devices that have the node's internal addresses.
    pub(crate) own_cards: &'a [String],
    /// The addresses on the node's devices, each with its device.
    pub(crate) held: &'a [(u32, IpAddr)],
    pub(crate) peers: &'a [Peer],
    pub(crate) store_ports: &'a [u16],
    /// The nodes of all clusters are known.
    pub(crate) is_complete: bool,
    /// Unknown nodes are still reached in the clear.
    pub(crate) is_beginning: bool,
    pub(crate) now: Instant,
}

enum Method {
    Wireguard(Box<Wireguard>),
    Ipsec(Box<Ipsec>),
}

pub(crate) struct Reconciler {
    config: Config,
    method: Method,
    maps: Maps,
    removals: Removals,
    store_ports: StorePorts,
    /// The addresses on the node's devices when the kernel was last read, each with its device.
    held: Vec<(u32, IpAddr)>,
    own_cards: Vec<String>,
    /// One of those that is no card, but a tunnel.
    own_tunnel: Option<String>,
    floating: Vec<FloatingAddress>,
    guard: Guard,
    drops: SteadyDrops,
    rows: KernelRows<IpAddr, EncryptionPeer>,
    ranges: KernelRows<EncryptedRange, RangeOrigin>,
    own: Arc<Node>,
    peers: Vec<Peer>,
    /// Since when the node is turning encryption on.
    beginning: Option<Instant>,
    /// When the kernel was last read; `None` if the copies may be wrong.
    compared: Option<Instant>,
}

impl Reconciler {
    pub(crate) fn open(config: Config, kind: Kind) -> Result<Self> {
        let mut maps = Maps::new(&config.datapath.bpf_root);
        let method = match kind {
            Kind::Wireguard => Method::Wireguard(Box::new(Wireguard::open(&config, &mut maps)?)),
            Kind::Ipsec => Method::Ipsec(Box::new(Ipsec::open(&config)?)),
        };
        if config.options.is_strict() || !config.lets_be_clear(&config.own.cluster) {
            maps.end_beginning()?;
        }
        let is_default = config.defaults.have(NewDefault::HostKeepsToPodRanges);
        maps.keep_host_to_ranges(is_default || config.options.enable_encryption_strict_mode_egress)?;
        let mut reconciler = Self {
            removals: Removals::watch(kind)?,
            store_ports: StorePorts::default(),
            held: Vec::new(),
            own_cards: Vec::new(),
            own_tunnel: None,
            floating: Vec::new(),
            beginning: maps.is_beginning()?.then(runtime::now),
            own: Arc::new(config.own.clone()),
            config,
            method,
            maps,
            guard: Guard::default(),
            drops: SteadyDrops::default(),
            rows: KernelRows::default(),
            ranges: KernelRows::default(),
            peers: Vec::new(),
            compared: None,
        };
        reconciler.read_kernel()?;
        reconciler.guard.restore(&reconciler.ranges.rows, runtime::now());
        reconciler.ranges.disown(|_, origin| *origin != RangeOrigin::Unknown);
        Ok(reconciler)
    }

    /// Whether a round is due that no change of a node will announce.
    pub(crate) fn has_news(&mut self) -> bool {
        // The round reports an error.
        let has_other_keys = match &mut self.method {
            Method::Ipsec(ipsec) => ipsec.follow_keys(&self.config).unwrap_or(true),
            Method::Wireguard(_) => false,
        };
        let has_other_pools = self.config.pools.has_changed().unwrap_or_default();
        self.note_removals() || has_other_keys || has_other_pools
    }

    /// Whether somebody has removed something from the kernel. The next round then compares everything.
    fn note_removals(&mut self) -> bool {
        let has_lost = self.removals.take();
        self.compared.take_if(|_| has_lost);
        has_lost
    }

    pub(crate) fn round(&mut self, nodes: &Snapshot<NodeRow>, now: Instant) -> Result<()> {
        self.note_removals();
        self.config.pools.mark_unchanged();
        let has_other_ports = self.config.store_ports.has_changed().unwrap_or_default();
        let compared = self.compared.take().filter(|at| now - *at < COMPARE && !has_other_ports);
        if compared.is_none() {
            self.read_kernel()?;
        }
        match &mut self.method {
            Method::Wireguard(it) => it.read(&self.config, &mut self.maps, compared.is_none(), now)?,
            Method::Ipsec(it) => it.read(&self.config, compared.is_none())?,
        }
        let is_complete = nodes.is_initialised();
        let own_before = Arc::clone(&self.own);
        self.judge(nodes, now);
        if self.own.addresses != own_before.addresses {
            self.read_addresses()?;
        }
        let now_ms = runtime::wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let held = floating::of_own(&self.own, &self.held, &self.peers);
        self.floating = floating::dated(&held, &self.floating, &self.peers, |ip| self.guard.is_closed(ip), now_ms);
        floating::admit(&mut self.peers, &self.own, self.held.iter().map(|(_, ip)| *ip));
        let mut rows = self.guard.rows(&self.peers, &self.rows.rows, self.beginning.is_some(), now);
        let is_beginning = self.beginning.is_some_and(|since| !is_complete && now - since < BEGINNING);
        let store_ports = &self.store_ports.exempt;
        let round = Round {
            own: &self.own,
            own_floating: &self.floating,
            own_cards: &self.own_cards,
            held: &self.held,
            peers: &self.peers,
            store_ports,
            is_complete,
            is_beginning,
            now,
        };
        if let Method::Ipsec(ipsec) = &mut self.method {
            ipsec.number(&mut rows);
        }
        let known: BTreeSet<IpAddr> = self.peers.iter().flat_map(Peer::addresses).collect();
        self.rows.disown(|address, _| known.contains(address));
        // A blocked node has no row, but in the beginning that would mean "clear".
        let blocked = EncryptionPeer { sent: Limits::STRANGER.sent, received: Limits::STRANGER.received, number: 0 };
        let for_now = known.iter().filter(|_| self.beginning.is_some()).map(|address| (*address, blocked));
        // First, because a way in the clear must be open before a route leads there.
        let steps = self.rows.steps(&for_now.chain(rows.clone()).collect(), is_complete);
        self.maps.change_peers(&steps.put, &steps.delete)?;
        let fixed = pools::closed(&self.config, &self.own).into_iter();
        let fixed = fixed.map(|range| EncryptedRange { list: EncryptedList::Pods, range });
        let unpublished = floating::unpublished(&self.own, &self.floating, &self.held).into_iter();
        let unpublished =
            unpublished.map(|ip| EncryptedRange { list: EncryptedList::Unpublished, range: Prefix::host(ip) });
        let closed = Closed {
            is_strict: self.config.options.enable_encryption_strict_mode_egress,
            cover: self.config.floating_cover(),
            own_floating: &self.floating,
        };
        let clear = self.config.options.encryption_clear_destinations.iter();
        let clear = clear.map(|range| EncryptedRange { list: EncryptedList::ClearDestinations, range: *range });
        let configured = fixed.chain(unpublished).chain(clear).map(|range| (range, RangeOrigin::Configuration));
        let of_peers = self.guard.ranges(&self.peers, &closed, now).map(|range| (range, RangeOrigin::Node));
        let steps = self.ranges.steps(&configured.chain(of_peers).collect(), is_complete);
        self.maps.change_ranges(&steps.put, &steps.delete)?;
        match &mut self.method {
            Method::Wireguard(it) => it.write(&self.config, &round)?,
            Method::Ipsec(it) => it.write(&self.config, &round)?,
        }
        if !is_beginning && self.beginning.is_some() {
            self.maps.end_beginning()?;
            self.beginning = None;
            let steps = self.rows.steps(&rows, is_complete);
            self.maps.change_peers(&steps.put, &steps.delete)?;
        }
        self.drops.read(self.maps.dropped()?, now);
        self.compared = compared.or(Some(now));
        Ok(())
    }

    /// Also tells the programs the ports of the stores.
    fn read_kernel(&mut self) -> Result<()> {
        self.rows.read(self.maps.peers()?);
        self.ranges.read(self.maps.ranges()?);
        self.read_addresses()?;
        let mut used = self.config.store_ports.borrow_and_update().clone();
        used.extend(&self.config.options.node_encryption_mesh_ports);
        self.store_ports = StorePorts::new(&used, &self.config.datapath.clear_ports);
        Ok(self.maps.set_store_ports(&self.store_ports.exempt)?)
    }

    /// Without those of the link, of which each pod's device has one. A macvlan counts as its card: keepalived can put its addresses there.
    fn read_addresses(&mut self) -> Result<()> {
        let mut netlink = Netlink::open()?;
        let links = netlink.links()?;
        let cards: BTreeMap<u32, u32> = links.iter().filter_map(|link| Some((link.index, link.card?))).collect();
        let card = |device| cards.get(&device).copied().unwrap_or(device);
        let is_of_link = |address: &Address| matches!(address.net.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local());
        let mut usable = netlink.all_addresses()?;
        usable.retain(|address| !address.is_tentative && !is_of_link(address));
        self.held = usable.iter().map(|address| (card(address.link), address.net.addr())).collect();
        usable.retain(|address| self.own.ips(AddressKind::InternalIp).any(|ip| ip == address.net.addr()));
        let own_cards = links.iter().filter(|link| usable.iter().any(|address| address.link == link.index));
        self.own_tunnel = own_cards.clone().find(|link| link.layer == LinkLayer::None).map(|link| link.name.clone());
        self.own_cards = own_cards.map(|link| link.name.clone()).collect();
        Ok(())
    }

    fn judge(&mut self, nodes: &Snapshot<NodeRow>, now: Instant) {
        let is_own = |node: &Node| node.cluster == self.config.own.cluster && node.name == self.config.own.name;
        let (own, mut others): (Vec<_>, Vec<_>) =
            nodes.iter().map(|row| Arc::clone(&row.node)).partition(|it| is_own(it));
        if let Some(own) = own.into_iter().next() {
            self.own = own;
        }
        let mut restored: Vec<_> = others.iter_mut().filter(|node| node.source == Source::Restored).collect();
        match &self.method {
            _ if restored.is_empty() => {}
            Method::Wireguard(it) => it.correct(&mut restored),
            Method::Ipsec(it) => it.correct(&self.own, &mut restored),
        }
        let obstacles = match &mut self.method {
            Method::Wireguard(it) => it.obstacles(&self.config, &others),
            Method::Ipsec(it) => others.iter().map(|node| it.obstacle(&self.config, node)).collect(),
        };
        let peer = |(node, obstacle): (Arc<Node>, Option<Obstacle>)| {
            let mut peer = Peer::new(&self.config, &self.own, node, obstacle);
            if peer.may_wait() && guard::was_clear(&self.rows.rows, self.beginning.is_some(), &peer) {
                peer.is_waiting = !match &mut self.method {
                    Method::Wireguard(it) => it.has_answered(&peer.node),
                    Method::Ipsec(it) => it.has_had_time(&peer, self.beginning.is_some(), now),
                };
            }
            peer
        };
        self.peers = others.into_iter().zip(obstacles).map(peer).collect();
    }

    /// Whether something is under way that no change of a node will announce.
    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        let expects_handshake = match &self.method {
            Method::Wireguard(it) => it.is_busy(now),
            Method::Ipsec(_) => false,
        };
        expects_handshake || self.guard.is_raising() || self.peers.iter().any(|peer| peer.is_waiting)
    }

    pub(crate) fn published(&self) -> Published {
        let mut published = match &self.method {
            Method::Wireguard(it) => it.published(&self.config),
            Method::Ipsec(it) => it.published(),
        };
        published.held = self.held.iter().map(|(_, ip)| *ip).collect();
        published.floating.clone_from(&self.floating);
        if self.config.options.encrypt_node {
            let ports: Vec<String> = self.store_ports.exempt.iter().map(u16::to_string).collect();
            published.annotations.push((store_ports::ANNOTATION, ports.join(",")));
        }
        published
    }

    pub(crate) fn mesh(&self) -> crate::capture::Mesh {
        crate::capture::Mesh::new(&self.config.datapath, &self.own, &self.peers, &self.store_ports.exempt)
    }

    pub(crate) fn wireguard(&mut self) -> Option<&mut Wireguard> {
        if let Method::Wireguard(it) = &mut self.method { Some(it) } else { None }
    }

    pub(crate) fn ipsec(&self) -> Option<&Ipsec> {
        if let Method::Ipsec(it) = &self.method { Some(it) } else { None }
    }

    /// One word for each node: `encrypted`, `starting`, `unreachable`, `clear` or `blocked`.
    pub(crate) fn states(&self) -> impl Iterator<Item = (&Peer, &'static str)> {
        self.peers.iter().map(|peer| {
            let in_force = peer.addresses().next().and_then(|ip| guard::in_force(&self.rows.rows, false, ip));
            let state = match peer.obstacle {
                Some(_) if peer.is_clear() => "clear",
                Some(_) => "blocked",
                None if !peer.is_waiting && self.cannot_decrypt(peer) => "unreachable",
                None if in_force == Some(peer.limits) => "encrypted",
                None => "starting",
            };
            (peer, state)
        })
    }

    fn cannot_decrypt(&self, peer: &Peer) -> bool {
        match &self.method {
            Method::Wireguard(wireguard) => !wireguard.has_any_handshake(peer),
            Method::Ipsec(ipsec) => ipsec.shares_no_key(peer),
        }
    }

    pub(crate) fn status(&mut self) -> Result<EncryptionStatus> {
        let mut status = match &mut self.method {
            Method::Wireguard(it) => {
                let wireguard = Some(it.status(&self.config, &self.own)?);
                EncryptionStatus { mode: "Wireguard".to_owned(), wireguard, ..EncryptionStatus::default() }
            }
            Method::Ipsec(it) => {
                EncryptionStatus { mode: "IPsec".to_owned(), ipsec: Some(it.status()?), ..EncryptionStatus::default() }
            }
        };
        let node = |(peer, state): (&Peer, &str)| {
            let (key, trouble) = match &self.method {
                Method::Wireguard(it) => (
                    peer.node.wireguard_pub_key.to_string(),
                    match it.has_answered(&peer.node) {
                        false => Some("no handshake yet"),
                        true => it.has_lapsed(&peer.node).then_some("no handshake any more"),
                    },
                ),
                Method::Ipsec(it) => (peer.node.encryption_key.to_string(), it.trouble(peer)),
            };
            let reason = peer.obstacle.map(Obstacle::text).or(trouble).unwrap_or_default().to_owned();
            EncryptionOfNode { name: peer.name(), state: state.to_owned(), key: runtime::printable(&key), reason }
        };
        status.nodes = self.states().map(node).collect();
        Ok(status)
    }
}

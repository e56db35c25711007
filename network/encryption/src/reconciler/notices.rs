//! What is not encrypted or cut off, as alarms.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use datapath::encryption::Protected;
use model::{ClusterName, FloatingAddress};
use tables::Alarm;

use super::{Method, Reconciler};
use crate::floating::Contested;
use crate::obstacle::Obstacle;
use crate::peer::{self, Peer};
use crate::{floating, pools};

/// A node that has not answered after this time is named in an alarm.
const SILENCE: Duration = Duration::from_secs(20);

impl Reconciler {
    /// An exception that was for a change would let the next node that loses its option be reached in the clear.
    fn needless_exception(&self) -> Option<Alarm> {
        let all_encrypt = |cluster: &&ClusterName| {
            let mut states = self.states().filter(|(peer, _)| peer.node.cluster == **cluster).peekable();
            states.peek().is_some() && states.all(|(_, state)| state == "encrypted")
        };
        let cluster = self.config.options.encryption_clear_clusters.iter().find(all_encrypt)?;
        let text = format!(
            "all nodes of {cluster} encrypt, so take it out of --encryption-clear-clusters; on a host that has joined, that may be in \
             cluster.yaml"
        );
        Some(Alarm::notice("encryption/exception", text))
    }

    /// Other nodes probably have the same options.
    fn uncovered_address(&self) -> Option<Alarm> {
        let options = &self.config.options;
        let may_be_clear = |ip: &IpAddr| options.encryption_clear_addresses.iter().any(|range| range.contains(*ip));
        let is_meant = |ip: &IpAddr| options.encrypt_node || !may_be_clear(ip);
        let mut unpublished = floating::of_own(&self.own, &self.held, &self.peers);
        self.floating.iter().for_each(|address| _ = unpublished.remove(&address.ip));
        let first = unpublished.into_iter().filter(is_meant).min_by_key(|ip| !self.guard.is_closed(*ip))?;
        let by_option = "name it in --encryption-clear-addresses on all nodes";
        let (result, advice) = match (options.encrypt_node, self.guard.is_closed(first)) {
            (true, _) => ("other nodes and their pods do not reach it", "set --ipv6-node if it is the node's own"),
            (false, true) => ("other nodes' pods do not reach it", by_option),
            (false, false) => ("pods' packets for it are NOT encrypted", by_option),
        };
        let text = format!(
            "{first} is not published, so {result}. This node has more than {} addresses that its record lacks: list \
             those that stay as ExternalIPs of the Node, or {advice}",
            FloatingAddress::MOST
        );
        Some(Alarm::new("encryption/floating-address", text))
    }

    fn contested_address(&self) -> Option<Alarm> {
        let Contested { ip, holder, later } = floating::contested(&self.peers)?;
        let is_bound = self.config.options.encrypt_node || self.config.floating_cover().covers(ip);
        let (holder, later) = (holder.name(), later.name());
        let text = format!(
            "{later} has taken {ip}, but this node still sends to {holder}, because its own cluster goes first. If {holder} is \
             dead, run `causeway node remove` for it; and name the address in --encryption-clear-addresses on all nodes"
        );
        is_bound.then(|| Alarm::notice("encryption/floating-holders", text))
    }

    /// A VPN that carries WireGuard would itself be led into WireGuard.
    fn possible_loop(&self) -> Option<Alarm> {
        let device = self.own_tunnel.as_ref()?;
        let mut covered = self.peers.iter().filter(|peer| peer.limits.sent == Protected::ALL);
        let (peer, address) = covered.find_map(|peer| Some((peer, peer.node.held_external_ips().next()?)))?;
        let text = format!(
            "this node's address is on the tunnel {device}. If that sends to {address} of node {}, it runs in a circle through \
             WireGuard, and nothing arrives: turn --encrypt-node off, or take that ExternalIP out of the Node",
            peer.name()
        );
        Some(Alarm::notice("encryption/loop", text))
    }

    /// The other nodes of the cluster get their ranges from the same pool.
    fn unknown_pool(&self) -> Option<Alarm> {
        let closed = pools::closed(&self.config, &self.own);
        let pods = pools::outside(&self.own, &closed).next()?;
        let text = format!(
            "no known pool has this node's pods {pods}, so packets for the pods of a node that is not known yet are NOT \
             encrypted; name the pods' whole range in --encryption-strict-egress-cidr"
        );
        Some(Alarm::notice("encryption/pool", text))
    }

    fn steady_drops(&self) -> Option<Alarm> {
        let text = "for over a minute this node has dropped packets because they were not encrypted: `causeway monitor --type drop` \
                    shows them, and docs/encryption.md says what does not work with encryption";
        self.drops.go_on().then(|| Alarm::notice("encryption/drops", text))
    }

    /// What an operator should know. None of it is a reason to restart the agent.
    pub(crate) fn notices(&self, now: Instant) -> Vec<Alarm> {
        let notice = |name: &str, peers: Vec<&Peer>, text: &str| {
            let first = peers.first()?;
            let more = if peers.len() > 1 { format!(" and {} more", peers.len() - 1) } else { String::new() };
            let why = first.obstacle.map(|why| format!(" ({})", why.text())).unwrap_or_default();
            Some(Alarm::notice(format!("encryption/{name}"), format!("node {}{why}{more}: {text}", first.name())))
        };
        let with = |wanted| self.states().filter(move |(_, state)| *state == wanted).map(|(peer, _)| peer);
        let of_own_cluster = with("clear").filter(|peer| peer.node.cluster == self.own.cluster);
        let blocked: Vec<&Peer> = with("blocked").collect();
        let advice = blocked.first().and_then(|peer| peer.obstacle).map(Obstacle::advice).unwrap_or_default();
        let without_nodes = with("encrypted").filter(|peer| {
            peer.limits.sent < Protected::ALL && peer::expects_node_encryption(&self.config, &self.own, &peer.node)
        });
        let mut notices = vec![
            notice(
                "clear-nodes",
                without_nodes.collect(),
                "what the nodes themselves send each other is NOT encrypted; turn --encrypt-node on there",
            ),
            self.needless_exception(),
            notice("clear", of_own_cluster.collect(), "packets are NOT encrypted; turn the same encryption on there"),
            notice("blocked", blocked, &format!("pods there are cut off; {advice}")),
        ];
        let usable = self.peers.iter().filter(|peer| peer.obstacle.is_none());
        notices.extend(match &self.method {
            Method::Wireguard(it) => {
                let is_silent = |peer: &&Peer| it.has_lapsed(&peer.node) || it.silent_since(&peer.node).is_some_and(|since| now - since > SILENCE);
                let silent: Vec<&Peer> = usable.filter(is_silent).collect();
                let is_clear = silent.iter().any(|peer| peer.is_waiting);
                let meanwhile = if is_clear { ", so packets are still NOT encrypted" } else { "" };
                let text = format!(
                    "no WireGuard handshake{meanwhile}; if the node is up, let UDP 51871 through, or run `causeway doctor`"
                );
                vec![notice("no-handshake", silent, &text), it.notice(), it.rotation_notice(now, SILENCE)]
            }
            Method::Ipsec(it) => {
                let text = "it has another IPsec key; give all nodes of all clusters the same --ipsec-key-file";
                vec![notice("other-key", usable.filter(|peer| it.trouble(peer).is_some()).collect(), text), it.notice()]
            }
        });
        if self.config.options.encrypt_node && !self.store_ports.left_out.is_empty() {
            let text = format!(
                "stores use too many ports, so {:?} are encrypted, and a new key would cut their clusters off: give the API \
                 servers of the mesh fewer different ports",
                self.store_ports.left_out
            );
            notices.push(Some(Alarm::notice("encryption/store-ports", text)));
        }
        notices.push(self.uncovered_address());
        notices.push(self.contested_address());
        notices.push(self.possible_loop());
        notices.push(self.unknown_pool());
        notices.push(self.steady_drops());
        notices.into_iter().flatten().collect()
    }
}

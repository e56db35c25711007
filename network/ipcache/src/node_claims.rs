//! The claims that follow from a node's record.

use std::net::IpAddr;

use model::{Ability, AddressKind, ClusterName, FloatingCover, Node, NodeName, NumericIdentity, Prefix, Source};
use tables::Origin;

use crate::Claim;

/// The node that we run on.
#[derive(Debug, Clone)]
pub struct Own {
    /// Its cluster.
    pub cluster: ClusterName,
    /// Its name.
    pub name: NodeName,
    /// Its addresses.
    pub ips: Vec<IpAddr>,
    /// Whether its pods have addresses of both families. Each family then has a world identity of its own.
    pub dual_stack: bool,
    /// Whether it reaches other nodes at their IPv6 addresses.
    pub ipv6_underlay: bool,
    /// The nodes whose internal addresses its pods may reach through the tunnel.
    pub tunnels_to: TunnelsTo,
    /// The floating addresses that lie behind the nodes that hold them.
    pub floating: FloatingCover,
}

/// A node's claim about a [floating address](model::FloatingAddress). It counts only where there is no other, or only for an ExternalIP.
#[derive(Debug, Clone, PartialEq)]
pub struct FloatingClaim {
    pub(crate) prefix: Prefix,
    pub(crate) since: u64,
    pub(crate) claim: Claim,
}

/// Release 0.2.0 refuses packets for its node ports that come through the tunnel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelsTo {
    /// No node.
    None,
    /// Those that say that they take such packets.
    Able,
    /// Every node.
    All,
}

/// Claims the identity host for addresses of our own node that its record does not contain. Otherwise a pod that may
/// reach the world could reach the node's ports through the address of another network card or of a bridge.
pub fn own_claims<'a>(ips: impl IntoIterator<Item = &'a IpAddr>, own: &Own) -> Vec<(Prefix, Claim)> {
    let origin = Origin::new(Source::Local, own.cluster.clone());
    let claim = Claim::without_tunnel(NumericIdentity::HOST, origin);
    ips.into_iter().map(|ip| (Prefix::host(*ip), claim.clone())).collect()
}

/// The prefixes that a node claims.
///
/// - its addresses: host (1) on our own node, remote-node (6) on any other; the router address of another node lies
///   behind its tunnel, the others on the underlay. The tunnel may also lead to its internal addresses, and to the
///   [external ones that it holds](Node::held_external_ips);
/// - its health (4) and ingress (8) addresses;
/// - its pod CIDRs, except on our own node: the family's world identity, behind its tunnel, so that traffic to a pod
///   that has no row yet goes to the right node.
pub fn node_claims(node: &Node, own: &Own) -> Vec<(Prefix, Claim)> {
    let is_own = node.cluster == own.cluster && node.name == own.name;
    let tunnel = if is_own { None } else { node.tunnel_ip_preferring(own.ipv6_underlay) };
    let source = if is_own { Source::Local } else { node.source };
    let claim = |identity, tunnel_endpoint, source| Claim {
        identity,
        tunnel_endpoint,
        is_on_underlay: false,
        may_float: false,
        encrypt_key: node.encryption_key,
        origin: Origin::new(source, node.cluster.clone()),
    };
    let takes_tunnel = match own.tunnels_to {
        TunnelsTo::None => false,
        TunnelsTo::Able => node.has(Ability::PortsThroughTunnel),
        TunnelsTo::All => true,
    };
    let mut claims = Vec::new();
    for address in &node.addresses {
        let identity = if is_own { NumericIdentity::HOST } else { NumericIdentity::REMOTE_NODE };
        let is_at_card = address.kind == AddressKind::InternalIp || node.held_external_ips().any(|ip| ip == address.ip);
        let endpoint = tunnel.filter(|_| address.kind == AddressKind::CiliumInternalIp || (is_at_card && takes_tunnel));
        let is_on_underlay = tunnel.is_some() && is_at_card;
        let may_float = address.kind == AddressKind::ExternalIp && !(is_own && is_at_card);
        claims
            .push((Prefix::host(address.ip), Claim { is_on_underlay, may_float, ..claim(identity, endpoint, source) }));
    }
    for ip in node.health_ips() {
        claims.push((Prefix::host(ip), claim(NumericIdentity::HEALTH, tunnel, source)));
    }
    for ip in node.ingress_ips() {
        claims.push((Prefix::host(ip), claim(NumericIdentity::INGRESS, tunnel, source)));
    }
    if !is_own {
        for cidr in node.pod_cidrs() {
            claims.push((cidr, claim(own.world_of(cidr), tunnel, Source::Generated)));
        }
    }
    claims
}

/// For policy such an address stays one of the world, as it is without encryption.
pub fn floating_claims(node: &Node, own: &Own) -> Vec<FloatingClaim> {
    let is_own = node.cluster == own.cluster && node.name == own.name;
    let Some(tunnel) = node.tunnel_ip_preferring(own.ipv6_underlay).filter(|_| !is_own) else { return Vec::new() };
    let covered = node.floating_addresses().filter(|address| own.floating.covers(address.ip));
    covered
        .map(|address| {
            let prefix = Prefix::host(address.ip);
            let claim = Claim {
                identity: own.world_of(prefix),
                tunnel_endpoint: Some(tunnel),
                is_on_underlay: true,
                may_float: false,
                encrypt_key: node.encryption_key,
                origin: Origin::new(node.source, node.cluster.clone()),
            };
            FloatingClaim { prefix, since: address.since, claim }
        })
        .collect()
}

impl Own {
    fn world_of(&self, prefix: Prefix) -> NumericIdentity {
        match prefix.is_ipv4() {
            _ if !self.dual_stack => NumericIdentity::WORLD,
            true => NumericIdentity::WORLD_IPV4,
            false => NumericIdentity::WORLD_IPV6,
        }
    }
}

//! Who claims which addresses and ranges. Updated change by change, because 500 clusters may have 50,000 nodes.
//!
//! Read from the nodes of all clusters, our services' addresses, and the ranges that are pinned to a cluster in its file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::{ClusterName, IpFamily, L3n4Addr, Node, Prefix, Protocol};
use reflector::{AddressError, AddressOwner, ClaimsVersion};
use statedb::{Change, Changes, Row};
use tables::{Frontend, FrontendKind, NodeRow};

/// Others' claims inside a wide prefix that are looked at to name one of them, ours if possible. The cluster's own do not count:
/// there are as many as it likes.
const LOOKED_AT: usize = 64;

/// Who has what.
pub(super) struct Claims {
    own: ClusterName,
    nodes: Changes<NodeRow>,
    frontends: Option<Changes<Frontend>>,
    /// The nodes that are counted in the fields below.
    held: BTreeMap<<NodeRow as Row>::Key, Arc<Node>>,
    cidrs: BTreeMap<Prefix, Vec<AddressOwner>>,
    /// How many CIDRs have each length. To find the CIDRs that cover an address, it is cut to each of these lengths.
    lengths: BTreeMap<u8, usize>,
    ips: BTreeMap<IpAddr, Vec<AddressOwner>>,
    /// How many CIDRs of each family a cluster's nodes declare: IPv4, IPv6.
    declared: BTreeMap<ClusterName, [usize; 2]>,
    /// Addresses of our services.
    vips: BTreeSet<L3n4Addr>,
    pins: BTreeMap<ClusterName, Vec<Prefix>>,
    version: ClaimsVersion,
}

// === impl Claims ===

impl Claims {
    pub(super) fn new(own: ClusterName, nodes: Changes<NodeRow>, frontends: Option<Changes<Frontend>>) -> Self {
        Self {
            own,
            nodes,
            frontends,
            held: BTreeMap::new(),
            cidrs: BTreeMap::new(),
            lengths: BTreeMap::new(),
            ips: BTreeMap::new(),
            declared: BTreeMap::new(),
            vips: BTreeSet::new(),
            pins: BTreeMap::new(),
            version: ClaimsVersion::default(),
        }
    }

    /// How often something has changed.
    pub(super) fn version(&self) -> ClaimsVersion {
        self.version
    }

    /// Takes what the tables say by now.
    pub(super) fn refresh(&mut self) {
        for change in self.nodes.drain() {
            let key = change.row().key();
            let now = matches!(change, Change::Upsert(_)).then(|| Arc::clone(&change.row().node));
            let before = match &now {
                Some(node) => self.held.insert(key, Arc::clone(node)),
                None => self.held.remove(&key),
            };
            // Labels and keys change, too.
            let same = before.as_ref().zip(now.as_ref()).is_some_and(|(before, now)| {
                before.pod_cidrs().eq(now.pod_cidrs()) && addresses(before).eq(addresses(now))
            });
            if same {
                continue;
            }
            let ours = [&before, &now].into_iter().flatten().any(|node| node.cluster == self.own);
            before.into_iter().for_each(|node| self.forget(&node));
            now.into_iter().for_each(|node| self.learn(&node));
            self.changed(ours);
        }
        for change in self.frontends.as_mut().map(Changes::drain).unwrap_or_default() {
            let differs = match &change {
                // Other addresses are not ours alone, and a Service could name those of a remote cluster.
                Change::Upsert(row) if row.kind == FrontendKind::ClusterIp => self.vips.insert(row.addr),
                Change::Upsert(row) | Change::Delete(row) => self.vips.remove(&row.addr),
            };
            // Service addresses are no prefixes that anything is looked up under: what was admitted stays.
            self.version.any += u64::from(differs);
        }
    }

    /// Pins ranges to a cluster: nobody else may claim anything in them.
    pub(super) fn pin(&mut self, cluster: &ClusterName, pins: &[Prefix]) {
        let before = match pins {
            [] => self.pins.remove(cluster),
            _ => self.pins.insert(cluster.clone(), pins.to_vec()),
        };
        let before = before.unwrap_or_default();
        if before != pins {
            let owner = AddressOwner { cluster: cluster.clone(), node: None };
            before.into_iter().for_each(|cidr| self.remove_cidr(cidr, &owner));
            pins.iter().for_each(|cidr| self.add_cidr(*cidr, &owner));
            self.changed(true);
        }
    }

    /// What is pinned to a cluster.
    pub(super) fn pinned(&self, cluster: &ClusterName) -> &[Prefix] {
        self.pins.get(cluster).map_or(&[], Vec::as_slice)
    }

    /// Whether a cluster's nodes declare a CIDR of this family at all.
    pub(super) fn declares(&self, cluster: &ClusterName, family: IpFamily) -> bool {
        self.declared.get(cluster).is_some_and(|counts| counts[family as usize] > 0)
    }

    /// Whether a prefix is a node's address, or in a node's CIDR.
    pub(super) fn covers(&self, cluster: &ClusterName, prefix: Prefix) -> bool {
        let theirs = |(_, owner): (Prefix, &AddressOwner)| owner.cluster == *cluster && owner.node.is_some();
        (prefix.is_host() && self.is_node(cluster, prefix.addr())) || self.around(prefix).any(theirs)
    }

    /// Whether an address is one of a cluster's nodes.
    pub(super) fn is_node(&self, cluster: &ClusterName, ip: IpAddr) -> bool {
        let owners = self.ips.get(&ip.to_canonical());
        owners.is_some_and(|owners| owners.iter().any(|owner| owner.cluster == *cluster))
    }

    /// Whether a prefix is, holds or lies in something that is ours, or, unless `ours_only`, another cluster's.
    pub(super) fn foreign(&self, cluster: &ClusterName, prefix: Prefix, ours_only: bool) -> Result<(), AddressError> {
        let other = |owner: &AddressOwner| match ours_only {
            true => owner.cluster == self.own,
            false => owner.cluster != *cluster,
        };
        let within = self.cidrs.range(prefix..).skip_while(|(cidr, _)| **cidr == prefix);
        let within = within.take_while(|(cidr, _)| prefix.covers(**cidr));
        let within = within.flat_map(|(cidr, owners)| owners.iter().map(|owner| (*cidr, owner)));
        let ips = self.ips.range(prefix.addr()..).take_while(|(ip, _)| prefix.contains(**ip));
        let ips = ips.flat_map(|(ip, owners)| owners.iter().map(|owner| (Prefix::host(*ip), owner)));
        let is_other = |(_, owner): &(Prefix, &AddressOwner)| other(owner);
        let inside = within.filter(is_other).take(LOOKED_AT).chain(ips.filter(is_other).take(LOOKED_AT));
        let others = self.around(prefix).filter(is_other).chain(inside);
        // Ours first: it is the worse news.
        if let Some((owned, owner)) = others.min_by_key(|(_, owner)| owner.cluster != self.own) {
            return Err(AddressError::Owned { prefix, owned, owner: owner.clone() });
        }
        let first = L3n4Addr::new(prefix.addr(), 0, Protocol::Any);
        let vip = self.vips.range(first..).next().map(|vip| vip.ip).filter(|ip| prefix.contains(*ip));
        vip.map_or(Ok(()), |vip| Err(AddressError::OurService { prefix, vip }))
    }

    /// The CIDRs that cover a prefix, itself included.
    fn around(&self, prefix: Prefix) -> impl Iterator<Item = (Prefix, &AddressOwner)> {
        let wider = self.lengths.range(..=prefix.bits()).filter_map(move |(length, _)| {
            let cidr = Prefix::try_new(prefix.addr(), *length).ok()?;
            Some((cidr, self.cidrs.get(&cidr)?))
        });
        wider.flat_map(|(cidr, owners)| owners.iter().map(move |owner| (cidr, owner)))
    }

    fn changed(&mut self, ours: bool) {
        self.version.any += 1;
        self.version.own += u64::from(ours);
    }

    fn learn(&mut self, node: &Node) {
        let owner = owner(node);
        let declared = self.declared.entry(node.cluster.clone()).or_default();
        node.pod_cidrs().for_each(|cidr| declared[cidr.family() as usize] += 1);
        node.pod_cidrs().for_each(|cidr| self.add_cidr(cidr, &owner));
        addresses(node).for_each(|ip| join(&mut self.ips, ip, &owner));
    }

    fn forget(&mut self, node: &Node) {
        let owner = owner(node);
        if let Some(declared) = self.declared.get_mut(&node.cluster) {
            node.pod_cidrs().for_each(|cidr| declared[cidr.family() as usize] -= 1);
        }
        node.pod_cidrs().for_each(|cidr| self.remove_cidr(cidr, &owner));
        addresses(node).for_each(|ip| {
            leave(&mut self.ips, &ip, &owner);
        });
    }

    fn add_cidr(&mut self, cidr: Prefix, owner: &AddressOwner) {
        join(&mut self.cidrs, cidr, owner);
        *self.lengths.entry(cidr.bits()).or_default() += 1;
    }

    fn remove_cidr(&mut self, cidr: Prefix, owner: &AddressOwner) {
        if leave(&mut self.cidrs, &cidr, owner)
            && let Some(count) = self.lengths.get_mut(&cidr.bits())
        {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&cidr.bits());
            }
        }
    }
}

/// Adds an owner.
fn join<K: Ord>(claims: &mut BTreeMap<K, Vec<AddressOwner>>, key: K, owner: &AddressOwner) {
    let owners = claims.entry(key).or_default();
    // Nearly always the only one: a vector that grows takes room for four.
    owners.reserve_exact(1);
    owners.push(owner.clone());
}

/// Takes one owner away; whether it was there.
fn leave<K: Ord>(claims: &mut BTreeMap<K, Vec<AddressOwner>>, key: &K, owner: &AddressOwner) -> bool {
    let Some(owners) = claims.get_mut(key) else { return false };
    let at = owners.iter().position(|known| known == owner);
    at.map(|at| owners.swap_remove(at));
    if owners.is_empty() {
        claims.remove(key);
    }
    at.is_some()
}

fn addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    let own = node.addresses.iter().map(|address| address.ip.to_canonical());
    own.chain(node.health_ips()).chain(node.ingress_ips())
}

fn owner(node: &Node) -> AddressOwner {
    AddressOwner { cluster: node.cluster.clone(), node: Some(node.name.clone()) }
}

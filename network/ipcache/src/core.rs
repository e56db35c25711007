//! Decides which claim about a prefix wins, and when its row may be written.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{ClusterName, EndpointId, IdentityScope, NumericIdentity, Prefix, Source};
use statedb::{RowRef, Snapshot};
use tables::{Endpoint, Identity, IpClaim, IpcacheRow, Origin, PolicyProgress};

use crate::FloatingClaim;
use crate::capacity::{Capacity, MapSizes};

/// One source's claim about a prefix.
#[derive(Debug, Clone, PartialEq)]
pub struct Claim {
    /// The identity behind the prefix.
    pub identity: NumericIdentity,
    /// The node to tunnel to.
    pub tunnel_endpoint: Option<IpAddr>,
    /// As in [`IpcacheRow`].
    pub is_on_underlay: bool,
    /// It is an ExternalIP that another node of the cluster may hold instead.
    pub may_float: bool,
    /// The encryption key index.
    pub encrypt_key: u8,
    /// The source and the cluster that make the claim.
    pub origin: Origin,
}

/// A change of table `ipcache`.
#[derive(Debug, Clone, PartialEq)]
pub enum RowOp {
    /// Write this row, which is new or has changed.
    Upsert(IpcacheRow),
    /// Delete the row of this prefix.
    Delete(Prefix),
}

/// The merge of all claims. Imported claims stay in their table; only local and node claims are held here.
pub struct Core {
    /// The addresses of our own node. Traffic to a prefix behind them needs no tunnel.
    own_ips: Vec<IpAddr>,
    endpoints: BTreeMap<Prefix, (EndpointId, Claim)>,
    nodes: BTreeMap<Prefix, Vec<Claim>>,
    floating: BTreeMap<Prefix, Vec<FloatingClaim>>,
    /// The CIDR ranges that policies name.
    cidrs: BTreeMap<Prefix, Claim>,
    /// Prefixes whose rows must be computed again, in any order and with duplicates.
    dirty: Vec<Prefix>,
    /// Prefixes whose winning claim has an identity that policy has not seen yet, with the revision of table
    /// `identities` that policy must reach.
    waiting: BTreeMap<Prefix, u64>,
    /// The same, sorted by revision, so that a waiting prefix costs nothing until policy reaches its revision.
    awaited: BTreeSet<(u64, Prefix)>,
    conflicts: BTreeSet<Prefix>,
    capacity: Capacity,
}

// === impl Claim ===

impl Claim {
    pub(crate) fn without_tunnel(identity: NumericIdentity, origin: Origin) -> Self {
        Self { identity, tunnel_endpoint: None, is_on_underlay: false, may_float: false, encrypt_key: 0, origin }
    }

    fn row(self, prefix: Prefix, policy_revision: u64) -> IpcacheRow {
        IpcacheRow {
            prefix,
            identity: self.identity,
            tunnel_endpoint: self.tunnel_endpoint,
            is_on_underlay: self.is_on_underlay,
            encrypt_key: self.encrypt_key,
            policy_revision,
            origin: self.origin,
        }
    }

    fn is_of_node(&self) -> bool {
        matches!(self.identity, NumericIdentity::REMOTE_NODE | NumericIdentity::KUBE_APISERVER)
            || self.identity.scope() == IdentityScope::RemoteNode
    }

    /// Whether the row already has the same content.
    fn is(&self, row: &IpcacheRow) -> bool {
        (self.identity, self.tunnel_endpoint, self.encrypt_key) == (row.identity, row.tunnel_endpoint, row.encrypt_key)
            && self.is_on_underlay == row.is_on_underlay
            && self.origin == row.origin
    }
}

// === impl Core ===

impl Core {
    /// A merge without any claims.
    pub fn new(own_cluster: ClusterName, own_ips: Vec<IpAddr>, sizes: MapSizes) -> Self {
        Self {
            own_ips,
            endpoints: BTreeMap::new(),
            nodes: BTreeMap::new(),
            floating: BTreeMap::new(),
            cidrs: BTreeMap::new(),
            dirty: Vec::new(),
            waiting: BTreeMap::new(),
            awaited: BTreeSet::new(),
            conflicts: BTreeSet::new(),
            capacity: Capacity::new(own_cluster, sizes),
        }
    }

    /// A local endpoint was added or has changed. `None`: it was deleted.
    pub fn handle_endpoint(&mut self, id: EndpointId, row: Option<&Endpoint>, cluster: &ClusterName) {
        let held: Vec<Prefix> = self.endpoints.iter().filter(|(_, (of, _))| *of == id).map(|(key, _)| *key).collect();
        for prefix in held {
            self.endpoints.remove(&prefix);
            self.dirty.push(prefix);
        }
        let Some(row) = row else { return };
        let Some(identity) = row.identity else { return };
        for ip in row.ips() {
            let origin = Origin::new(Source::Local, cluster.clone());
            let claim = Claim::without_tunnel(identity, origin);
            self.endpoints.insert(Prefix::host(ip), (id, claim));
            self.dirty.push(Prefix::host(ip));
        }
    }

    /// A node's claims changed from `before` to `now`.
    pub fn handle_node(&mut self, before: Vec<(Prefix, Claim)>, now: Vec<(Prefix, Claim)>) {
        for (prefix, claim) in before {
            if let Some(claims) = self.nodes.get_mut(&prefix) {
                if let Some(at) = claims.iter().position(|held| *held == claim) {
                    claims.remove(at);
                }
                if claims.is_empty() {
                    self.nodes.remove(&prefix);
                }
            }
            self.touch(prefix);
        }
        for (prefix, claim) in now {
            let claims = self.nodes.entry(prefix).or_default();
            // Nearly every prefix has a single claim, but a growing vector would reserve room for four.
            claims.reserve_exact(1);
            claims.push(claim);
            self.touch(prefix);
        }
    }

    /// A node's floating addresses changed from `before` to `now`.
    pub fn handle_floating(&mut self, before: &[FloatingClaim], now: Vec<FloatingClaim>) {
        for gone in before {
            let holders = self.floating.entry(gone.prefix).or_default();
            if let Some(at) = holders.iter().position(|held| held == gone) {
                holders.remove(at);
            }
            if holders.is_empty() {
                self.floating.remove(&gone.prefix);
            }
            self.dirty.push(gone.prefix);
        }
        for held in now {
            self.dirty.push(held.prefix);
            self.floating.entry(held.prefix).or_default().push(held);
        }
    }

    /// Marks a prefix and the ranges within it, which are behind the same node.
    fn touch(&mut self, prefix: Prefix) {
        self.dirty.push(prefix);
        if !prefix.is_host() {
            let within = self.cidrs.range(prefix..).map(|(range, _)| *range).take_while(|range| prefix.covers(*range));
            self.dirty.extend(within);
            self.touch_floating(prefix);
        }
    }

    fn touch_floating(&mut self, range: Prefix) {
        self.dirty.extend(self.floating.range(range..).map(|(ip, _)| *ip).take_while(|ip| range.covers(*ip)));
    }

    /// A CIDR range has this identity. `None`: it no longer has one of its own.
    pub fn handle_cidr(&mut self, prefix: Prefix, identity: Option<NumericIdentity>, cluster: &ClusterName) {
        match identity {
            Some(identity) => {
                let origin = Origin::new(Source::Generated, cluster.clone());
                let claim = Claim::without_tunnel(identity, origin);
                self.cidrs.insert(prefix, claim);
            }
            None => drop(self.cidrs.remove(&prefix)),
        }
        self.touch_floating(prefix);
        self.dirty.push(prefix);
    }

    /// A store's claim about this prefix was added, changed or deleted.
    pub fn handle_import(&mut self, prefix: Prefix) {
        self.dirty.push(prefix);
    }

    /// Policy has made progress, so the prefixes that waited for it are computed again. If an identity was changed or
    /// deleted meanwhile, the revision of its table has grown too, so no prefix waits forever.
    pub fn handle_progress(&mut self, progress: &PolicyProgress) {
        let later = self.awaited.split_off(&(progress.identities.saturating_add(1), Prefix::FIRST));
        let reached = std::mem::replace(&mut self.awaited, later);
        self.dirty.extend(reached.into_iter().map(|(_, prefix)| prefix));
    }

    /// How many prefixes wait for policy, for status.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// How many prefixes are claimed by two remote clusters, for the metric.
    pub fn conflicts(&self) -> usize {
        self.conflicts.len()
    }

    /// For each remote cluster that does not fit the kernel's maps, how many of its prefixes have no row.
    pub fn left_out(&self) -> BTreeMap<ClusterName, usize> {
        self.capacity.left_out()
    }

    /// Whether [`resolve`](Self::resolve) has work. After it has made room, it has more.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Returns the changes of rows that follow from everything handled since the last call. `rows` is the
    /// table with all earlier changes.
    pub fn resolve(
        &mut self,
        ips: &Snapshot<IpClaim>,
        identities: &Snapshot<Identity>,
        progress: &PolicyProgress,
        rows: &Snapshot<IpcacheRow>,
    ) -> Vec<RowOp> {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.sort_unstable();
        dirty.dedup();
        let mut ops = Vec::new();
        for prefix in dirty {
            let held = rows.get(&prefix);
            let holder = held.map(|row| &row.origin.cluster);
            self.capacity.forget(prefix);
            if let Some(revision) = self.waiting.remove(&prefix) {
                self.awaited.remove(&(revision, prefix));
            }
            let Some(winner) = self.winner(prefix, ips, held.map(|row| &row.origin)) else {
                self.capacity.count(prefix, holder, None);
                ops.extend(held.map(|_| RowOp::Delete(prefix)));
                continue;
            };
            // A row with an unknown identity is written immediately: without labels, no policy selects it.
            let known = identities.get(&winner.identity).map(RowRef::revision);
            if let Some(revision) = known.filter(|revision| *revision > progress.identities) {
                self.waiting.insert(prefix, revision);
                self.awaited.insert((revision, prefix));
                continue;
            }
            // A newer policy revision alone does not change the row: it was already allowed to be written.
            if !held.is_some_and(|row| winner.is(row)) {
                self.capacity.count(prefix, holder, Some(&winner.origin.cluster));
                ops.push(RowOp::Upsert(winner.row(prefix, progress.policy_map)));
            }
        }
        self.dirty = self.capacity.fit(&mut ops, rows);
        ops
    }

    fn winner(&mut self, prefix: Prefix, ips: &Snapshot<IpClaim>, holder: Option<&Origin>) -> Option<Claim> {
        if let Some(holder) = self.holder_of_external(prefix) {
            self.conflicts.remove(&prefix);
            return Some(self.named(prefix, holder));
        }
        let imported = ips.range(|(key, _)| key.cmp(&prefix)).map(|row| Claim {
            identity: row.entry.identity,
            tunnel_endpoint: row.entry.host_ip.filter(|host| !self.own_ips.contains(host)),
            is_on_underlay: false,
            may_float: false,
            encrypt_key: row.entry.key,
            origin: row.origin.clone(),
        });
        let local = self.endpoints.get(&prefix).map(|(_, claim)| claim.clone());
        let nodes = self.nodes.get(&prefix).into_iter().flatten().cloned();
        let mut claims = local.into_iter().chain(nodes).chain(imported);
        let first = claims.next();
        let claims: Vec<Claim> = match (first, claims.next()) {
            // This is the usual case: a single claim.
            (Some(only), None) => {
                self.conflicts.remove(&prefix);
                return Some(self.named(prefix, only));
            }
            (first, second) => first.into_iter().chain(second).chain(claims).collect(),
        };
        let Some(best) = claims.iter().map(|claim| claim.origin.source).max() else {
            self.conflicts.remove(&prefix);
            let named = self.cidrs.get(&prefix).filter(|cidr| !cidr.is_of_node());
            return self.latest_holder(prefix).or_else(|| named.map(|cidr| self.behind(prefix, cidr)));
        };
        let mut rivals: Vec<Claim> = claims.into_iter().filter(|claim| claim.origin.source == best).collect();
        let contested = rivals.iter().any(|claim| claim.origin.cluster != rivals[0].origin.cluster);
        if contested {
            self.conflicts.insert(prefix);
        } else {
            self.conflicts.remove(&prefix);
        }
        let held = rivals.iter().position(|claim| Some(&claim.origin) == holder);
        let winner = rivals.swap_remove(held.unwrap_or(0));
        Some(self.named(prefix, winner))
    }

    /// A node's pod CIDR has the world's identity, unless a policy names the same range. Likewise another node has the
    /// identity `remote-node`, unless policy tells it from the rest.
    fn named(&self, prefix: Prefix, claim: Claim) -> Claim {
        match self.cidrs.get(&prefix) {
            Some(node) if node.is_of_node() && claim.is_of_node() => Claim { identity: node.identity, ..claim },
            Some(cidr) if !cidr.is_of_node() && claim.origin.source <= Source::Generated => {
                Claim { identity: cidr.identity, ..claim }
            }
            _ => claim,
        }
    }

    /// The own cluster goes before others. The address keeps the identity of the narrowest range that policies name.
    fn latest_holder(&self, prefix: Prefix) -> Option<Claim> {
        let latest = self.floating.get(&prefix)?.iter().max_by_key(|held| (held.claim.origin.source, held.since))?;
        if self.node_around(prefix).is_some() {
            return None;
        }
        let mut named = std::iter::once(prefix).chain(wider(prefix)).filter_map(|range| self.cidrs.get(&range));
        let identity = named.find(|cidr| !cidr.is_of_node()).unwrap_or(&latest.claim).identity;
        Some(Claim { identity, ..latest.claim.clone() })
    }

    /// An ExternalIP is behind the node that has seen it last, whichever nodes of its cluster list it.
    fn holder_of_external(&self, prefix: Prefix) -> Option<Claim> {
        let holder = self.latest_holder(prefix)?;
        let listed = self.nodes.get(&prefix).filter(|claims| !claims.is_empty())?;
        let gives_way = |claim: &Claim| claim.may_float && claim.origin.cluster == holder.origin.cluster;
        listed.iter().all(gives_way).then_some(Claim { identity: NumericIdentity::REMOTE_NODE, ..holder })
    }

    fn node_around(&self, prefix: Prefix) -> Option<&Claim> {
        wider(prefix).filter(|range| range.bits() > 0).find_map(|range| self.nodes.get(&range)?.first())
    }

    /// A range within a node's pod CIDR is behind that node.
    fn behind(&self, prefix: Prefix, cidr: &Claim) -> Claim {
        match self.node_around(prefix) {
            Some(node) => {
                Claim { tunnel_endpoint: node.tunnel_endpoint, encrypt_key: node.encrypt_key, ..cidr.clone() }
            }
            None => cidr.clone(),
        }
    }
}

/// The ranges that contain a prefix, the narrowest first.
fn wider(prefix: Prefix) -> impl Iterator<Item = Prefix> {
    (0..prefix.bits()).rev().filter_map(move |bits| Prefix::try_new(prefix.addr(), bits).ok())
}

#[cfg(test)]
mod tests;

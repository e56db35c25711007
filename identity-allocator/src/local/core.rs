//! Decides which prefixes need an identity of their own on this node, and with which labels.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::{Families, Label, Labels, NamePattern, Node, NumericIdentity, Peer, Prefix, ReservedIdentity, Rule, keys};
use tables::RuleKey;

use super::nodes::{self, Nodes};
use super::numbers::Numbers;

/// The local identities of a node.
#[derive(Debug)]
pub struct LocalIdentities {
    families: Families,
    /// Only those that name CIDRs or nodes.
    rules: BTreeMap<RuleKey, Arc<Rule>>,
    /// How often rules name each CIDR, and each label of nodes.
    cidrs: BTreeMap<Prefix, usize>,
    node_keys: BTreeMap<Arc<str>, usize>,
    names: BTreeMap<IpAddr, Arc<[NamePattern]>>,
    api_servers: BTreeSet<IpAddr>,
    own_addresses: BTreeSet<IpAddr>,
    is_api_server: bool,
    nodes: Nodes,
    numbers: Numbers,
    given: BTreeMap<Prefix, Labels>,
    dirty: BTreeSet<Prefix>,
    /// Labels whose number may have no users.
    released: Vec<Labels>,
    is_complete: bool,
}

/// A change of the tables. Changes must be applied in their order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalOp {
    /// An identity has these labels.
    Identity(NumericIdentity, Labels),
    /// A prefix has this identity, or no longer has one of its own.
    Prefix(Prefix, Option<NumericIdentity>),
    /// No prefix has this identity any more.
    Gone(NumericIdentity),
    /// A prefix gets no identity, because all numbers are in use.
    Exhausted(Prefix),
}

// === impl LocalIdentities ===

impl LocalIdentities {
    /// Starts with the numbers of the previous run. No number is released before [`Self::handle_complete`].
    pub fn restored(families: Families, held: impl IntoIterator<Item = (Labels, NumericIdentity)>) -> Self {
        let numbers = Numbers::restored(held);
        let released = numbers.held().map(|(labels, _)| labels.clone()).collect();
        let (rules, cidrs, node_keys, names, api_servers, own_addresses, nodes, given, dirty) = Default::default();
        Self {
            families,
            rules,
            cidrs,
            node_keys,
            names,
            api_servers,
            own_addresses,
            is_api_server: false,
            nodes,
            numbers,
            given,
            dirty,
            released,
            is_complete: false,
        }
    }

    /// All identities with their labels.
    pub fn held(&self) -> impl Iterator<Item = (&Labels, NumericIdentity)> {
        self.numbers.held()
    }

    /// Whether a rule selects nodes by their labels.
    pub fn selects_nodes(&self) -> bool {
        !self.node_keys.is_empty()
    }

    /// Adds or replaces a rule, or removes it (`None`).
    pub fn handle_rule(&mut self, key: RuleKey, rule: Option<Arc<Rule>>) {
        let rule = rule.filter(|rule| rule.peers().any(|peer| matches!(peer, Peer::Cidr(_) | Peer::Nodes(_))));
        rule.iter().for_each(|rule| self.count(rule, 1));
        let before = match rule {
            Some(rule) => self.rules.insert(key, rule),
            None => self.rules.remove(&key),
        };
        before.iter().for_each(|rule| self.count(rule, -1));
    }

    /// The names of an address match these patterns of rules; `None`: it has no such names.
    pub fn handle_name(&mut self, address: IpAddr, patterns: Option<Arc<[NamePattern]>>) {
        match patterns {
            Some(patterns) => self.names.insert(address.to_canonical(), patterns),
            None => self.names.remove(&address.to_canonical()),
        };
        self.dirty.insert(address.into());
    }

    /// Another node has changed.
    pub fn handle_node(&mut self, before: Option<&Arc<Node>>, now: Option<&Arc<Node>>) {
        before.iter().for_each(|node| self.nodes.remove(node));
        now.iter().for_each(|node| self.nodes.add(node));
        self.dirty.extend(before.iter().chain(&now).flat_map(|node| &node.addresses).map(|own| Prefix::host(own.ip)));
    }

    /// Sets the addresses of the Kubernetes API server, and those of this node.
    pub fn handle_addresses(&mut self, api_servers: BTreeSet<IpAddr>, own: BTreeSet<IpAddr>) {
        for address in
            api_servers.symmetric_difference(&self.api_servers).chain(own.symmetric_difference(&self.own_addresses))
        {
            let of_node = self.nodes.at(*address).into_iter().flat_map(|node| &node.addresses).map(|own| own.ip);
            self.dirty.extend(of_node.chain([*address]).map(Prefix::host));
        }
        (self.api_servers, self.own_addresses) = (api_servers, own);
    }

    /// All inputs are known, so numbers that nothing uses may be released.
    pub fn handle_complete(&mut self) {
        self.is_complete = true;
    }

    /// Returns the changes that result from all calls since the last one.
    pub fn resolve(&mut self) -> Vec<LocalOp> {
        let (mut ops, mut prefixes) = (Vec::new(), Vec::new());
        if self.is_api_server == self.api_servers.is_disjoint(&self.own_addresses) {
            self.is_api_server = !self.is_api_server;
            let also = self.is_api_server.then(|| ReservedIdentity::KubeApiserver.label());
            ops.push(LocalOp::Identity(
                NumericIdentity::HOST,
                also.into_iter().chain([ReservedIdentity::Host.label()]).collect(),
            ));
        }
        for prefix in std::mem::take(&mut self.dirty) {
            let labels = self.labels(prefix);
            if labels.as_ref() == self.given.get(&prefix) {
                continue;
            }
            if let Some(before) = self.given.remove(&prefix) {
                self.numbers.release(&before);
                self.released.push(before);
            }
            prefixes.push(LocalOp::Prefix(prefix, labels.and_then(|labels| self.give(prefix, labels, &mut ops))));
        }
        ops.append(&mut prefixes);
        if self.is_complete {
            ops.extend(self.released.drain(..).filter_map(|labels| self.numbers.free(&labels)).map(LocalOp::Gone));
        }
        ops
    }

    fn give(&mut self, prefix: Prefix, labels: Labels, ops: &mut Vec<LocalOp>) -> Option<NumericIdentity> {
        let is_reserved = labels == ReservedIdentity::KubeApiserver.labels();
        let given =
            if is_reserved { Some((NumericIdentity::KUBE_APISERVER, false)) } else { self.numbers.acquire(&labels) };
        let Some((identity, is_new)) = given else {
            ops.push(LocalOp::Exhausted(prefix));
            return None;
        };
        ops.extend(is_new.then(|| LocalOp::Identity(identity, labels.clone())));
        self.given.insert(prefix, labels);
        Some(identity)
    }

    /// The labels of a prefix; `None` if the identity that it has anyway will do.
    fn labels(&self, prefix: Prefix) -> Option<Labels> {
        let address = prefix.is_host().then(|| prefix.addr());
        if let Some((address, node)) = address.and_then(|address| Some((address, self.nodes.at(address)?))) {
            let labels = nodes::labels(node, address, self.node_keys.keys().map(|key| &**key), &self.api_servers);
            return (labels != ReservedIdentity::RemoteNode.labels()).then_some(labels);
        }
        let address = address.filter(|address| !self.own_addresses.contains(address));
        let names = address.and_then(|address| self.names.get(&address)).into_iter().flat_map(|names| names.iter());
        let is_api_server = address.is_some_and(|address| self.api_servers.contains(&address));
        let mut labels: Vec<Label> = names.map(Label::fqdn).collect();
        labels.extend(is_api_server.then(|| ReservedIdentity::KubeApiserver.label()));
        if labels.is_empty() && !self.cidrs.contains_key(&prefix) {
            return None;
        }
        // Its own row in the ipcache hides the CIDR that it lies in, whose rules must still apply.
        labels.extend(prefix.widening().find(|wider| self.cidrs.contains_key(wider)).map(Label::cidr));
        labels.push(self.families.world(prefix.family()).label());
        Some(labels.into_iter().collect())
    }

    /// Counts what a rule names, and marks the prefixes whose labels depend on it.
    fn count(&mut self, rule: &Rule, step: isize) {
        for peer in rule.peers() {
            match peer {
                Peer::Cidr(peer) => {
                    for cidr in peer.prefixes().filter(|cidr| appears_or_vanishes(&mut self.cidrs, *cidr, step)) {
                        let later = self.given.range(cidr..).map(|(prefix, _)| *prefix);
                        self.dirty.extend(later.take_while(|prefix| cidr.covers(*prefix)).chain([cidr]));
                    }
                }
                Peer::Nodes(selector) => {
                    let asked = selector.requirements().iter().map(|requirement| Arc::clone(&requirement.key.key));
                    for key in asked.chain([keys::POLICY_CLUSTER.into()]) {
                        if appears_or_vanishes(&mut self.node_keys, key, step) {
                            self.dirty.extend(self.nodes.addresses().map(Prefix::host));
                        }
                    }
                }
                _ => {}
            }
        }
    }
}

/// Changes a count. Returns whether it was or is 0.
fn appears_or_vanishes<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K, step: isize) -> bool {
    let before = counts.remove(&key).unwrap_or(0);
    let now = before.saturating_add_signed(step);
    if now > 0 {
        counts.insert(key, now);
    }
    before == 0 || now == 0
}

#[cfg(test)]
mod tests;

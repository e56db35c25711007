//! What the agent of one node would know: its rules, and the identities of addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use identity_allocator::{LocalIdentities, LocalOp};
use model::{Families, IpFamily, Labels, NamePattern, Node, NumericIdentity, Prefix, ReservedIdentity, Rule};
use policy::explain::Party;
use policy::{Core, Options, RowOp};
use statedb::Row;
use tables::{PolicyMapRow, PolicyRule};

const FAMILIES: Families = Families { ipv4: true, ipv6: true };

pub struct Agent {
    pub options: Options,
    pub rules: Vec<PolicyRule>,
    /// The labels of all identities: reserved ones, those of pods, and local ones.
    pub identities: BTreeMap<NumericIdentity, Labels>,
    /// The node as a subject of policy.
    pub host: Party,
    /// The addresses of pods and nodes.
    claims: BTreeMap<IpAddr, NumericIdentity>,
    /// The prefixes with local identities.
    prefixes: BTreeMap<Prefix, NumericIdentity>,
    names: BTreeMap<IpAddr, BTreeSet<NamePattern>>,
    local: LocalIdentities,
}

/// What an agent is told.
pub(crate) struct Inputs<'a> {
    pub(crate) options: Options,
    pub(crate) rules: &'a [PolicyRule],
    pub(crate) pods: &'a [crate::Pod],
    pub(crate) own: Option<&'a Arc<Node>>,
    pub(crate) nodes: &'a [Arc<Node>],
    pub(crate) api_servers: BTreeSet<IpAddr>,
}

impl Agent {
    pub(crate) fn new(inputs: Inputs<'_>) -> Self {
        let Inputs { options, rules, pods, own, nodes, api_servers } = inputs;
        let (mut local, mut claims) = (LocalIdentities::restored(FAMILIES, []), BTreeMap::new());
        rules.iter().for_each(|row| local.handle_rule(row.key(), Some(Arc::clone(&row.rule))));
        for node in nodes.iter().filter(|node| Some(*node) != own) {
            local.handle_node(None, Some(node));
            claims.extend(node.addresses.iter().map(|address| (address.ip, NumericIdentity::REMOTE_NODE)));
        }
        let addresses: BTreeSet<IpAddr> =
            own.iter().flat_map(|node| &node.addresses).map(|address| address.ip).collect();
        claims.extend(addresses.iter().map(|address| (*address, NumericIdentity::HOST)));
        local.handle_addresses(api_servers, addresses);
        local.handle_complete();
        let mut identities: BTreeMap<_, _> =
            ReservedIdentity::ALL.iter().skip(1).map(|one| (one.number(), one.labels())).collect();
        for pod in pods.iter().filter(|pod| !pod.is_on_host) {
            identities.insert(pod.party.identity, pod.party.labels.clone());
            claims.extend(pod.addresses.iter().map(|address| (*address, pod.party.identity)));
        }
        let labels =
            own.map_or_else(|| ReservedIdentity::Host.labels(), |node| policy::host_labels(&node.name, &node.labels));
        let (host, (prefixes, names)) = (Party::new(NumericIdentity::HOST, labels), Default::default());
        let mut agent = Self { options, rules: rules.to_vec(), identities, host, claims, prefixes, names, local };
        agent.resolve();
        agent
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &Arc<Rule>> {
        self.rules.iter().map(|row| &row.rule)
    }

    /// Records that a DNS answer gave this address for a name.
    pub fn learn(&mut self, name: &str, address: IpAddr) {
        let matching =
            self.rules.iter().flat_map(|row| row.rule.name_patterns()).filter(|pattern| pattern.matches(name));
        let patterns = self.names.entry(address).or_default();
        patterns.extend(matching.cloned());
        self.local.handle_name(address, Some(patterns.iter().cloned().collect()));
        self.resolve();
    }

    /// The identity that the ipcache would have for an address.
    pub fn identity_at(&self, address: IpAddr) -> NumericIdentity {
        let local = |prefix| self.prefixes.get(&prefix).copied();
        match self.claims.get(&address) {
            Some(&NumericIdentity::REMOTE_NODE) => local(address.into()).unwrap_or(NumericIdentity::REMOTE_NODE),
            Some(identity) => *identity,
            None => Prefix::host(address)
                .widening()
                .find_map(local)
                .unwrap_or(FAMILIES.world(IpFamily::of(address)).number()),
        }
    }

    pub fn party(&self, identity: NumericIdentity) -> Party {
        Party::new(identity, self.identities.get(&identity).cloned().unwrap_or_default())
    }

    /// The policy rows for these local endpoints.
    pub fn rows<'a>(&self, subjects: impl IntoIterator<Item = &'a Party>) -> Vec<PolicyMapRow> {
        let mut core = self.core();
        subjects.into_iter().for_each(|subject| core.handle_local(subject.identity, Some(subject.labels.clone())));
        core.resolve().into_iter().filter_map(|op| if let RowOp::Upsert(row) = op { Some(row) } else { None }).collect()
    }

    /// Its policy, without endpoints.
    pub(crate) fn core(&self) -> Core {
        let mut core = Core::new(self.options.clone());
        self.identities.iter().for_each(|(identity, labels)| core.handle_identity(*identity, labels.clone()));
        self.rules.iter().for_each(|row| core.handle_rule(row.key(), Some(Arc::clone(&row.rule))));
        core
    }

    fn resolve(&mut self) {
        for op in self.local.resolve() {
            match op {
                LocalOp::Identity(identity, labels) => drop(self.identities.insert(identity, labels)),
                LocalOp::Gone(identity) => drop(self.identities.remove(&identity)),
                LocalOp::Prefix(prefix, Some(identity)) => drop(self.prefixes.insert(prefix, identity)),
                LocalOp::Prefix(prefix, None) | LocalOp::Exhausted(prefix) => drop(self.prefixes.remove(&prefix)),
            }
        }
    }
}

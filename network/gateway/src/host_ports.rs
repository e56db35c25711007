//! Gives each port of the nodes to one Ingress or Gateway: the one that has it, or else the oldest.

use std::collections::{BTreeMap, BTreeSet};

use model::NewDefault;
use serde_json::Value;

use crate::{Options, api};

/// A port at which a clusterwide object listens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Held {
    port: u16,
    pub(crate) object: String,
    /// The value of [`api::OWNER`].
    pub(crate) gateway: Option<String>,
}

#[derive(Clone)]
pub(crate) struct HostPorts<'a> {
    held: &'a BTreeSet<Held>,
    /// Where each node plans by itself, only age may count, so that all come to the same result.
    holders_go_first: bool,
    refuses_reserved: bool,
    winners: BTreeMap<u16, Claim>,
}

/// The least one wins.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    is_new: bool,
    created: String,
    who: String,
}

impl Held {
    pub(crate) fn by(object: &Value) -> Option<Self> {
        // Anybody with a namespace can write one there that looks like ours.
        if !object["metadata"]["namespace"].is_null() {
            return None;
        }
        Some(Self {
            port: xds::host_port(&object["spec"]["resources"][0])?,
            object: object["metadata"]["name"].as_str()?.to_owned(),
            gateway: object["metadata"]["annotations"][api::OWNER].as_str().map(str::to_owned),
        })
    }
}

/// Whether Ingresses and Gateways compete for ports: not if their labels exclude each other, nor with older defaults.
pub(crate) fn are_shared(options: &Options) -> bool {
    let of_gateways = &options.api.gateway_api_hostnetwork_nodelabelselector;
    let excludes =
        |(key, value): &(String, String)| of_gateways.iter().any(|other| other.0 == *key && other.1 != *value);
    options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces)
        && !options.ingress_hostnetwork_nodelabelselector.iter().any(excludes)
}

impl<'a> HostPorts<'a> {
    pub(crate) fn new(held: &'a BTreeSet<Held>, holders_go_first: bool, options: &Options) -> Self {
        let refuses_reserved = options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces);
        Self { held, holders_go_first, refuses_reserved, winners: BTreeMap::new() }
    }

    /// `who` names the claimant in messages, and `object` is what would listen for it.
    pub(crate) fn claim(&mut self, port: u16, who: String, created: &str, object: &str) {
        let first = Held { port, object: object.to_owned(), gateway: None };
        let is_held = self.held.range(first..).next().is_some_and(|held| held.port == port && held.object == object);
        self.add(port, Claim { is_new: !(is_held && self.holders_go_first), created: created.to_owned(), who });
    }

    /// The objects of this Gateway stay as they are, and so listen where they did.
    pub(crate) fn keep(&mut self, gateway: &str, who: &str) {
        self.keep_those(|held| held.gateway.as_deref() == Some(gateway), who);
    }

    pub(crate) fn keep_object(&mut self, object: &str, who: &str) {
        self.keep_those(|held| held.object == object, who);
    }

    fn keep_those(&mut self, stays: impl Fn(&Held) -> bool, who: &str) {
        for held in self.held.iter().filter(|held| stays(held)) {
            self.add(held.port, Claim { is_new: false, created: String::new(), who: who.to_owned() });
        }
    }

    /// Who else has the port. Ask only after all claims.
    pub(crate) fn other_user(&self, port: u16, who: &str) -> Option<&str> {
        let reserved = model::node_port_reserved_for(port).filter(|_| self.refuses_reserved);
        let winner = self.winners.get(&port).map(|winner| winner.who.as_str());
        model::node_service_at(port).or(reserved).or(winner.filter(|winner| *winner != who))
    }

    fn add(&mut self, port: u16, claim: Claim) {
        if self.winners.get(&port).is_none_or(|winner| claim < *winner) {
            self.winners.insert(port, claim);
        }
    }
}

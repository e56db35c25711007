//! Gives each port of the nodes to one Ingress or Gateway: the one that has it, or else the oldest.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Ports, each with the name of the clusterwide object that listens there.
pub(crate) type Held = BTreeSet<(u16, String)>;

#[derive(Default)]
pub(crate) struct HostPorts {
    held: Held,
    winners: BTreeMap<u16, Claim>,
}

/// The least one wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    is_new: bool,
    created: String,
    who: String,
}

pub(crate) fn held_by(object: &Value) -> Option<(u16, String)> {
    Some((xds::host_port(&object["spec"]["resources"][0])?, object["metadata"]["name"].as_str()?.to_owned()))
}

impl HostPorts {
    pub(crate) fn new(held: Held) -> Self {
        Self { held, winners: BTreeMap::new() }
    }

    /// `who` names the claimant in messages, and `object` is what would listen for it.
    pub(crate) fn claim(&mut self, port: u16, who: String, created: &str, object: &str) {
        let claim = Claim { is_new: !self.held.contains(&(port, object.to_owned())), created: created.to_owned(), who };
        if self.winners.get(&port).is_none_or(|winner| claim < *winner) {
            self.winners.insert(port, claim);
        }
    }

    /// Who else has the port. Ask only after all claims.
    pub(crate) fn other_user(&self, port: u16, who: &str) -> Option<&str> {
        let winner = self.winners.get(&port).map(|winner| winner.who.as_str());
        model::node_service_at(port).or(winner.filter(|winner| *winner != who))
    }
}

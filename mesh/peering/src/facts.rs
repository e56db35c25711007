//! What decides whether two clusters can be in one mesh: names, ids, address ranges, tunnel and encryption.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use clustermesh::Own;
use model::{ClusterId, ClusterOptions, Prefix};

/// Clocks that differ by more would refuse each other's new certificates, and misjudge how old data is.
pub const MAX_CLOCK_OFFSET: Duration = Duration::from_secs(60);

/// What is known of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// Its name and id. The id is 0 if it is not known yet.
    pub own: Own,
    /// The ranges of its pods.
    pub pods: Vec<Prefix>,
    /// The addresses of its nodes.
    pub nodes: Vec<IpAddr>,
    /// The ranges of its Services.
    pub services: Vec<Prefix>,
    /// Its tunnel and encryption, if they are known.
    pub options: Option<ClusterOptions>,
}

/// Where a cluster runs, which decides how it is changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Platform {
    /// Plain hosts.
    Hosts,
    /// Kubernetes, with the Helm chart.
    Kubernetes,
}

// === impl Platform ===

impl Platform {
    /// Where a setting is made.
    fn place(self, option: &str, value: &str) -> String {
        match self {
            Self::Hosts => format!("{option} in /etc/causeway/cluster.yaml"),
            Self::Kubernetes => format!("the Helm value {value}"),
        }
    }
}

// === impl Facts ===

impl Facts {
    /// A cluster of which no address is known.
    pub fn of(own: Own) -> Self {
        Self { own, pods: Vec::new(), nodes: Vec::new(), services: Vec::new(), options: None }
    }

    /// Why this cluster cannot be in any mesh.
    pub fn unfit(&self, platform: Platform) -> Option<String> {
        let error = self.own.check_meshed().err()?;
        let place = platform.place("cluster-name and cluster-id", "cluster.name and cluster.id");
        Some(format!("cluster {} cannot be in a mesh: {error}; set {place}", self.own.name))
    }

    /// Why this cluster cannot read `new`, if it reads `connected` already. Each sentence says how to fix it.
    pub fn refusals(&self, new: &Self, connected: &[Self], platform: Platform) -> Vec<String> {
        let name = &new.own.name;
        if *name == self.own.name {
            let place = platform.place("cluster-name", "cluster.name");
            return vec![format!("both clusters are named {name}: give one of them another name, with {place}")];
        }
        let mut refusals: Vec<String> = [self, new].iter().filter_map(|facts| facts.unfit(platform)).collect();
        if self.own.layout != new.own.layout {
            refusals.push(format!(
                "{name} has max-connected-clusters {} and {} has {}: all clusters of a mesh need the same, in {}",
                new.own.layout,
                self.own.name,
                self.own.layout,
                platform.place("max-connected-clusters", "clustermesh.maxConnectedClusters")
            ));
        }
        refusals.extend(self.option_conflict(new));
        for other in std::iter::once(self).chain(connected) {
            if other.own.name != *name {
                refusals.extend(other.clashes(new, platform));
            } else if ![ClusterId::NONE, new.own.id].contains(&other.own.id) {
                refusals.push(format!(
                    "{} reads a cluster {name} with id {} already, and this one has id {}: disconnect it first if it is \
                     the same cluster, and rename one of them if it is not",
                    self.own.name, other.own.id, new.own.id
                ));
            }
        }
        refusals
    }

    fn option_conflict(&self, other: &Self) -> Option<String> {
        let names = [&self.own.name, &other.own.name];
        let conflict = self.options.as_ref()?.conflict(other.options.as_ref()?, names)?;
        Some(format!(
            "{} uses {}, but {} uses {}: {}",
            names[0],
            conflict.ours,
            names[1],
            conflict.theirs,
            conflict.advice()
        ))
    }

    /// What two clusters of different names must not have in common.
    fn clashes(&self, other: &Self, platform: Platform) -> Vec<String> {
        let (ours, theirs, id) = (&self.own.name, &other.own.name, self.own.id);
        let mut clashes = Vec::new();
        if id == other.own.id && id != ClusterId::NONE {
            let place = platform.place("cluster-id", "cluster.id");
            clashes
                .push(format!("{ours} and {theirs} both have cluster id {id}: give one of them another, with {place}"));
        }
        for (our_kind, our_ranges) in &self.ranges() {
            for (their_kind, their_ranges) in &other.ranges() {
                // Each node translates its own cluster's Service addresses, so they never cross to another one.
                let are_both = |kind| (*our_kind, *their_kind) == (kind, kind);
                let Some((one, another)) = overlap(our_ranges, their_ranges).filter(|_| !are_both(SERVICES)) else {
                    continue;
                };
                let fix = if [our_kind, their_kind].contains(&&PODS) {
                    let place = platform.place("cluster-pool-ipv4-cidr", "ipam.operator.clusterPoolIPv4PodCIDRList");
                    format!("give the pods a range that no other cluster uses, with {place} or its IPv6 form")
                } else if are_both(NODES) {
                    "give one of the nodes another address: tunnels go from node to node".to_owned()
                } else {
                    "give the Services a range that no node of the mesh is in".to_owned()
                };
                clashes.push(format!("{our_kind} {one} of {ours} overlaps {their_kind} {another} of {theirs}: {fix}"));
            }
        }
        clashes
    }

    fn ranges(&self) -> [(&'static str, BTreeSet<Prefix>); 3] {
        [
            (PODS, self.pods.iter().copied().collect()),
            (NODES, self.nodes.iter().copied().map(Prefix::host).collect()),
            (SERVICES, self.services.iter().copied().collect()),
        ]
    }
}

const PODS: &str = "the pod range";
const NODES: &str = "the node address";
const SERVICES: &str = "the Service range";

/// One prefix of each set, of which one covers the other.
fn overlap(ours: &BTreeSet<Prefix>, theirs: &BTreeSet<Prefix>) -> Option<(Prefix, Prefix)> {
    let within = |narrow: &BTreeSet<Prefix>, wide: &BTreeSet<Prefix>| {
        narrow.iter().find_map(|one| Some((*one, one.widening().find(|wider| wide.contains(wider))?)))
    };
    within(ours, theirs).or_else(|| within(theirs, ours).map(|(theirs, ours)| (ours, theirs)))
}

#[cfg(test)]
pub(crate) mod tests;

//! The node itself as a subject of policy.

use std::collections::BTreeMap;

use model::{Labels, NodeName, ReservedIdentity, keys};
use statedb::Reader;
use tables::NodeObject;

/// Where the labels of this node come from.
#[derive(Clone)]
pub struct Host {
    /// Its name.
    pub name: NodeName,
    /// Node objects, among them its own.
    pub objects: Reader<NodeObject>,
}

impl Host {
    /// The labels that a `nodeSelector` sees.
    pub fn labels(&self) -> Labels {
        let objects = self.objects.snapshot();
        let own = objects.range(|(name, _)| name.cmp(&self.name));
        host_labels(&self.name, &own.flat_map(|object| object.labels.clone()).collect())
    }
}

/// The labels that a `nodeSelector` sees of a node with this name and these labels.
pub fn host_labels(name: &NodeName, labels: &BTreeMap<String, String>) -> Labels {
    let mut labels = labels.clone();
    labels.entry(keys::HOSTNAME.to_owned()).or_insert_with(|| name.to_string());
    // With it, the policies of a namespace would select the node.
    labels.remove(keys::POD_NAMESPACE);
    Labels::of_object(&labels).iter().cloned().chain([ReservedIdentity::Host.label()]).collect()
}

//! The node itself as a subject of policy.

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
        let mut labels = std::collections::BTreeMap::from([(keys::HOSTNAME.to_owned(), self.name.to_string())]);
        for object in self.objects.snapshot().range(|(name, _)| name.cmp(&self.name)) {
            labels.extend(object.labels.clone());
        }
        // With it, the policies of a namespace would select the node.
        labels.remove(keys::POD_NAMESPACE);
        Labels::of_object(&labels).iter().chain(ReservedIdentity::Host.labels().iter()).cloned().collect()
    }
}

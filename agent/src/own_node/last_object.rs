//! The node's Kubernetes Node on disk, for an agent that starts while the API server is away.
//!
//! Its labels make the node an egress gateway, select it in policies, and exempt it from the encryption between nodes. A
//! record without them would change all that on every other node. The file has the format of a node's record in the store.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Result;
use model::Node;
use statedb::Snapshot;
use tables::{NodeObject, NodeObjectKind};

const FILE: &str = "node-object.json";

pub(crate) struct LastObject {
    path: PathBuf,
    /// A record with only the node's names.
    blank: Node,
    /// What the file holds.
    saved: Option<Node>,
}

impl LastObject {
    /// A file that is damaged, or is that of another node's name, counts as missing.
    pub(crate) fn load(lib_dir: &Path, own: &Node) -> Self {
        let path = lib_dir.join(FILE);
        let saved = read(&path, own).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), "cannot use the saved labels of this node: {error:#}");
            None
        });
        let blank = Node::new(own.name.clone(), own.cluster.clone(), own.cluster_id);
        Self { path, blank, saved }
    }

    /// Saves what the table says of this node. While it says nothing yet, returns the saved object.
    pub(super) fn follow(&mut self, objects: &Snapshot<NodeObject>) -> Option<NodeObject> {
        let current = objects.get(&(self.blank.name.clone(), NodeObjectKind::Node));
        if current.is_none() && !objects.is_initialised() {
            return self.saved.clone().map(object_of);
        }
        let record = current.map(|object| self.record_of(object));
        if record != self.saved {
            self.save(record);
        }
        None
    }

    fn save(&mut self, record: Option<Node>) {
        let written = match &record {
            Some(record) => atomic_file::write(&self.path, wire::node::encode(record), atomic_file::PUBLIC),
            None => std::fs::remove_file(&self.path),
        };
        match written {
            Ok(()) => self.saved = record,
            Err(error) => {
                tracing::warn!(path = %self.path.display(), %error, "cannot save the labels of this node");
                // A full disk must not bring back labels that were taken away.
                std::fs::remove_file(&self.path).ok();
                self.saved = None;
            }
        }
    }

    fn record_of(&self, object: &NodeObject) -> Node {
        Node {
            labels: object.labels.clone(),
            annotations: object.annotations.clone(),
            addresses: object.addresses.clone(),
            ..self.blank.clone()
        }
    }
}

fn object_of(record: Node) -> NodeObject {
    NodeObject {
        labels: record.labels,
        annotations: record.annotations,
        addresses: record.addresses,
        ..NodeObject::new(NodeObjectKind::Node, record.name)
    }
}

fn read(path: &Path, own: &Node) -> Result<Option<Node>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(wire::node::decode(FILE, own.name.as_str(), &bytes)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use model::{AddressKind, ClusterId, NodeAddress};

    use super::*;

    fn node(name: &str) -> Node {
        Node::new(name.parse().unwrap(), "east".parse().unwrap(), ClusterId::try_new(1).unwrap())
    }

    fn object() -> NodeObject {
        let mut object = NodeObject::new(NodeObjectKind::Node, "a".parse().unwrap());
        object.labels.insert("role".to_owned(), "gateway".to_owned());
        object.annotations.insert("network.cilium.io/zone".to_owned(), "z1".to_owned());
        object.addresses.push(NodeAddress { kind: AddressKind::ExternalIp, ip: "198.51.100.1".parse().unwrap() });
        object
    }

    fn run_with_api_server(folder: &Path, object: Option<NodeObject>) {
        let (writer, objects) = statedb::table();
        if let Some(object) = object {
            writer.upsert(object);
        }
        assert_eq!(LastObject::load(folder, &node("a")).follow(&objects.snapshot()), None);
    }

    fn run_without_api_server(folder: &Path, name: &str) -> Option<NodeObject> {
        let (writer, objects) = statedb::table();
        let _pending = writer.announce("kubernetes");
        LastObject::load(folder, &node(name)).follow(&objects.snapshot())
    }

    #[test]
    fn the_object_outlives_restarts_until_it_is_known_to_be_gone() {
        let folder = tempfile::tempdir().unwrap();
        run_with_api_server(folder.path(), Some(object()));
        assert_eq!(run_without_api_server(folder.path(), "a"), Some(object()));
        assert_eq!(run_without_api_server(folder.path(), "a"), Some(object()));
        run_with_api_server(folder.path(), None);
        assert_eq!(run_without_api_server(folder.path(), "a"), None);
    }

    #[test]
    fn a_clone_and_a_damaged_file_give_no_labels() {
        let folder = tempfile::tempdir().unwrap();
        run_with_api_server(folder.path(), Some(object()));
        assert_eq!(run_without_api_server(folder.path(), "clone"), None);
        std::fs::write(folder.path().join(FILE), "{").unwrap();
        assert_eq!(run_without_api_server(folder.path(), "a"), None);
    }
}

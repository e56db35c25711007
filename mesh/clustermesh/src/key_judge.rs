//! Judges the keys of a remote cluster as an agent does, for a process that keeps no rows of them: the mirror.
//!
//! It uses the agents' decoders and their validator, so the two cannot differ. Only nodes are kept, without their labels,
//! because all other claims are judged by them.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use kvstore::KeyValue;
use model::{ClusterId, ClusterIdLayout, ClusterName, NodeName, Source};
use reflector::{
    BrokenRule, ClaimError, Decode, Decoded, IdentityDecode, IpDecode, KeyError, NodeDecode, RemoteExport, Shared,
    SharedDecode,
};
use statedb::Writer;
use tables::{NodeRow, Origin, RemoteService, RemoteSlice};
use wire::key::Resource;

use crate::claim_validator::RemoteClaimValidator;
use crate::{ClaimRegistry, Trust};

/// Judges the keys of one cluster.
pub struct KeyJudge {
    nodes: NodeDecode,
    ips: IpDecode,
    identities: IdentityDecode,
    /// An agent reads services or slices, so the backends of each form are counted alone.
    of_services: Arc<RemoteClaimValidator>,
    of_slices: Arc<RemoteClaimValidator>,
    /// The table from which the registry learns whose an address is.
    table: Writer<NodeRow>,
    /// The nodes of the first list, until it is complete.
    listed: Option<BTreeSet<NodeName>>,
}

/// What agents make of a key.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// They accept it.
    Accepted,
    /// They use this value, which lacks the backends that are not the cluster's.
    Trimmed(Bytes, ClaimError),
    /// They refuse it for as long as others claim what they do now.
    Claim(ClaimError),
    /// They refuse it. The first field names the rule in one word.
    Invalid(&'static str, KeyError),
}

// === impl KeyJudge ===

impl KeyJudge {
    /// `table` is the one that `registry` reads. The judge keeps the cluster's nodes in it.
    pub fn new(
        (cluster, cluster_id, layout): (&ClusterName, ClusterId, ClusterIdLayout),
        trust: Trust,
        registry: &Arc<ClaimRegistry>,
        table: Writer<NodeRow>,
    ) -> Self {
        let validator = || RemoteClaimValidator::new(cluster.clone(), trust, Arc::clone(registry), None);
        let (source, origin) = (Source::ClusterMesh, Origin::new(Source::ClusterMesh, cluster.clone()));
        Self {
            nodes: NodeDecode { cluster: cluster.clone(), cluster_id, source, own: None, validator: Some(validator()) },
            ips: IpDecode { origin: origin.clone(), cluster_id, layout, validator: Some(validator()) },
            identities: IdentityDecode { origin, cluster_id, layout },
            of_services: validator(),
            of_slices: validator(),
            table,
            listed: Some(BTreeSet::new()),
        }
    }

    /// Judges a key. `name` is its rest after the prefix.
    pub fn put(&mut self, resource: Resource, name: &str, kv: &KeyValue) -> Verdict {
        let judged = match resource {
            Resource::Nodes => return self.put_node(name, kv),
            Resource::Ip => judge(&self.ips, name, kv).map(drop),
            Resource::Identities => judge(&self.identities, name, kv).map(drop),
            Resource::ServiceExports => judge(&self.shared::<RemoteExport>(&self.of_services), name, kv).map(drop),
            Resource::Services => match judge(&self.shared::<RemoteService>(&self.of_services), name, kv) {
                Ok(Some((row, Some(why)))) => Err(Verdict::Trimmed(wire::service::encode(&row.service).into(), why)),
                judged => judged.map(drop),
            },
            Resource::EndpointSlices => match judge(&self.shared::<RemoteSlice>(&self.of_slices), name, kv) {
                Ok(Some((row, Some(why)))) => {
                    Err(Verdict::Trimmed(wire::endpoint_slice::encode(&row.slice).into(), why))
                }
                judged => judged.map(drop),
            },
        };
        judged.err().unwrap_or(Verdict::Accepted)
    }

    /// A key was deleted; `None`: all keys of the resource were.
    pub fn delete(&mut self, resource: Resource, name: Option<&str>) {
        let validator = match (resource, name) {
            (Resource::Nodes, Some(name)) => return drop(self.nodes.row_key(name).map(|key| self.table.delete(&key))),
            (Resource::Nodes, None) => return self.retain_nodes(&BTreeSet::new()),
            (Resource::Services, _) => &self.of_services,
            (Resource::EndpointSlices, _) => &self.of_slices,
            _ => return,
        };
        if let Ok(name) = name.map(str::parse).transpose() {
            validator.forget(name.as_ref());
        }
    }

    /// The first list of nodes is complete: nodes that were known before and are not in it are gone.
    pub fn handle_nodes_listed(&mut self) {
        if let Some(listed) = self.listed.take() {
            self.retain_nodes(&listed);
        }
    }

    fn retain_nodes(&self, names: &BTreeSet<NodeName>) {
        self.table.write(|txn| {
            let known = txn.by("cluster", self.nodes.cluster.as_str()).map(|row| row.node.name.clone());
            for name in known.filter(|name| !names.contains(name)).collect::<Vec<_>>() {
                txn.delete(&(self.nodes.cluster.clone(), name));
            }
        });
    }

    fn put_node(&mut self, name: &str, kv: &KeyValue) -> Verdict {
        match judge(&self.nodes, name, kv) {
            Ok(Some((row, _))) => {
                let mut node = Arc::unwrap_or_clone(row.node);
                (node.labels, node.annotations) = (BTreeMap::new(), BTreeMap::new());
                if let Some(listed) = &mut self.listed {
                    listed.insert(node.name.clone());
                }
                self.table.upsert(NodeRow { node: Arc::new(node) });
                Verdict::Accepted
            }
            Ok(None) => Verdict::Accepted,
            Err(verdict) => verdict,
        }
    }

    fn shared<T: Shared>(&self, validator: &Arc<RemoteClaimValidator>) -> SharedDecode<T> {
        let (cluster, cluster_id) = (self.nodes.cluster.clone(), self.nodes.cluster_id);
        SharedDecode { cluster, cluster_id, validator: Some(validator.clone()), kind: PhantomData }
    }
}

/// The row that agents make of a key, and why they leave out a part of it; `None` for a key that they ignore.
type Row<D> = Option<(<D as Decode>::Row, Option<ClaimError>)>;

fn judge<D: Decode>(decode: &D, name: &str, kv: &KeyValue) -> Result<Row<D>, Verdict> {
    match decode.decode(&String::from_utf8_lossy(&kv.key), name, kv) {
        Ok(Decoded::Row(row)) => decode.admit(row).map(Some).map_err(Verdict::Claim),
        Ok(Decoded::Absent) => Ok(None),
        Err(error) => {
            let rule = match &error {
                KeyError::Rule { rule: BrokenRule::Identity { .. } | BrokenRule::AddressIdentity { .. }, .. } => {
                    "identity"
                }
                KeyError::Rule { rule: BrokenRule::ClusterLabel(_) | BrokenRule::NoLabels, .. } => "labels",
                _ => "value",
            };
            Err(Verdict::Invalid(rule, error))
        }
    }
}

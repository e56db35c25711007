//! Decides which keys of a cluster are copied: those that agents would accept.
//!
//! Agents check everything again, and also know their Services' addresses. The checks here save them work, and protect stock
//! Cilium agents, which check less.

use std::collections::BTreeMap;

use bytes::Bytes;
use clustermesh::{KeyJudge, Verdict};
use kvstore::KeyValue;
use model::{ClusterId, ClusterIdLayout, ClusterName, NumericIdentity, Prefix};
use wire::key::Resource;

/// The longest name of a key, in bytes: at most two names of 253 characters each.
const MAX_NAME: usize = 512;

/// The largest value of a node, an address or an identity, in bytes. Agents have the same limit.
const MAX_VALUE: usize = 64 << 10;

/// The largest value of a service or an endpoint slice, in bytes: enough for thousands of backends.
/// etcd refuses requests of 1.5 MiB.
const MAX_LARGE_VALUE: usize = 1 << 20;

/// Bytes of refused claims that are kept of a cluster. A claim beyond them is judged again only when it is written again.
const MAX_KEPT_BYTES: usize = 8 << 20;

/// The rules for one cluster.
pub(super) struct Rules {
    pub(super) cluster: ClusterName,
    id: ClusterId,
    layout: ClusterIdLayout,
    /// `None` without `--kvstoremesh-validate`: values are not checked.
    judge: Option<KeyJudge>,
    /// Keys that were refused for what others claim, which may change.
    claims: BTreeMap<(Resource, String), KeyValue>,
    kept_bytes: usize,
}

/// A key that is not copied, or not all of it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refused {
    /// The broken rule, in one word.
    pub(super) rule: &'static str,
    pub(super) why: String,
    /// What is copied in place of the value.
    pub(super) rest: Option<Bytes>,
}

// === impl Rules ===

impl Rules {
    pub(super) fn new(cluster: ClusterName, id: ClusterId, layout: ClusterIdLayout, judge: Option<KeyJudge>) -> Self {
        Self { cluster, id, layout, judge, claims: BTreeMap::new(), kept_bytes: 0 }
    }

    /// Checks whether a key may be copied.
    ///
    /// # Errors
    ///
    /// The rule that the key breaks.
    pub(super) fn check(&mut self, resource: Resource, name: &str, kv: &KeyValue) -> Result<(), Refused> {
        self.forget_claim(resource, name);
        self.check_key(resource, name, kv.value.len()).map_err(|(rule, why)| Refused { rule, why, rest: None })?;
        let Some(judge) = &mut self.judge else { return Ok(()) };
        let (rule, why, rest) = match judge.put(resource, name, kv) {
            Verdict::Accepted => return Ok(()),
            Verdict::Invalid(rule, why) => return Err(Refused { rule, why: why.to_string(), rest: None }),
            Verdict::Claim(why) => ("address", why, None),
            Verdict::Trimmed(rest, why) => ("address", why, Some(rest)),
        };
        if self.kept_bytes + size(kv) <= MAX_KEPT_BYTES {
            self.kept_bytes += size(kv);
            self.claims.insert((resource, name.to_owned()), kv.clone());
        }
        Err(Refused { rule, why: why.to_string(), rest })
    }

    fn check_key(&self, resource: Resource, name: &str, size: usize) -> Result<(), (&'static str, String)> {
        let large = matches!(resource, Resource::Services | Resource::ServiceExports | Resource::EndpointSlices);
        let limit = if large { MAX_LARGE_VALUE } else { MAX_VALUE };
        if size > limit {
            return Err(("size", format!("{size} bytes are more than {limit}")));
        }
        if name.len() > MAX_NAME {
            return Err(("size", format!("the name has more than {MAX_NAME} bytes")));
        }
        match resource {
            Resource::Ip => name.parse::<Prefix>().map(drop).map_err(|_| ("key", "it names no address".to_owned())),
            Resource::Identities => match name.parse::<NumericIdentity>() {
                Ok(id) if !id.is_reserved() && self.layout.owns(self.id, id) => Ok(()),
                Ok(id) => Err(("identity", format!("{id} is not in the range of {}", self.cluster))),
                Err(_) => Err(("key", "it names no identity".to_owned())),
            },
            _ => {
                let parts = if resource == Resource::Nodes { 1 } else { 2 };
                let right = name.split('/').count() == parts && name.split('/').all(|part| !part.is_empty());
                if right { Ok(()) } else { Err(("key", format!("it must have {parts} parts"))) }
            }
        }
    }

    /// The cluster has deleted a key; `None`: all keys of the resource are gone.
    pub(super) fn forget(&mut self, resource: Resource, name: Option<&str>) {
        match name {
            Some(name) => self.forget_claim(resource, name),
            None => {
                self.claims.retain(|(of, _), _| *of != resource);
                self.kept_bytes = self.claims.values().map(size).sum();
            }
        }
        self.judge.iter_mut().for_each(|judge| judge.delete(resource, name));
    }

    /// The list of the cluster's nodes is complete.
    pub(super) fn handle_nodes_listed(&mut self) {
        self.judge.iter_mut().for_each(KeyJudge::handle_nodes_listed);
    }

    /// The keys to check again when the claims of others have changed.
    pub(super) fn claims(&self) -> &BTreeMap<(Resource, String), KeyValue> {
        &self.claims
    }

    fn forget_claim(&mut self, resource: Resource, name: &str) {
        if !self.claims.is_empty() {
            self.kept_bytes -= self.claims.remove(&(resource, name.to_owned())).as_ref().map_or(0, size);
        }
    }

    /// Whether a refused value also deletes the key's previous value. This is so for addresses, whose owner has given
    /// up the old claim. For other resources, the last valid value stays, as in agents.
    pub(super) fn refusal_withdraws(resource: Resource) -> bool {
        resource == Resource::Ip
    }
}

fn size(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len()
}

#[cfg(test)]
mod tests;

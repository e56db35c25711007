//! Copies keys unchanged from the cluster's own store: those that other clusters may read.
//!
//! ```text
//!   nodes services serviceexports endpointslices   keys under the cluster's name
//!   identities/v1/id/<n>                           if the number and the labels belong to the cluster
//!   ip/v1/default/<address>                        if its identity belongs to the cluster or is reserved
//! ```
//! Several clusters may share a store. They share the last two prefixes too, so the values of those keys
//! are checked; keys under the cluster's name are copied without a check. References to identities, locks
//! and mirrored keys are not copied.
//!
//! A delete is copied only after the checks that an agent would make (`DELETE_HOLD`). Readers cannot make them: when a
//! lease ends in the source, its keys are deleted here one by one.

use std::marker::PhantomData;
use std::sync::Arc;

use clustermesh::Own;
use kvstore::KeyValue;
use model::ClusterName;
use reflector::{Admitted, Decode, Decoded, DeleteHold, KeyError};
use tables::Export;

use super::resources::Shape;

/// One resource to copy: tells the reflector which prefix to follow and which keys to export.
pub(super) struct Copied<S> {
    own: Own,
    prefix: String,
    shape: PhantomData<S>,
}

// === impl Copied ===

impl<S: Shape> Copied<S> {
    pub(super) fn new(own: Own) -> Self {
        Self { prefix: S::prefix(&own), own, shape: PhantomData }
    }

    pub(super) fn prefix(&self) -> String {
        self.prefix.clone()
    }
}

impl<S: Shape> Decode for Copied<S> {
    type Row = Export;
    const RESOURCE: &'static str = S::RESOURCE;
    const REFUSAL_WITHDRAWS: bool = S::REFUSAL_WITHDRAWS;
    const DELETE_HOLD: DeleteHold = S::DELETE_HOLD;
    const IS_OF_OPERATOR: bool = S::IS_OF_OPERATOR;
    const IS_PERSISTED: bool = false;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<Export>, KeyError> {
        Ok(match S::is_ours(&self.own, key, name, &kv.value)? {
            true => Decoded::Row(Export { key: key.into(), value: Arc::from(&kv.value[..]), leased: true }),
            false => Decoded::Absent,
        })
    }

    fn announces_delete(value: &[u8]) -> bool {
        S::announces_delete(value)
    }

    /// Accepts every row: no other source writes these keys.
    fn admit(&self, row: Export) -> Admitted<Export> {
        Ok((row, None))
    }

    fn name(&self, row: &Export) -> String {
        row.key.strip_prefix(&self.prefix).unwrap_or(&row.key).to_owned()
    }

    fn row_key(&self, name: &str) -> Option<Arc<str>> {
        Some(format!("{}{name}", self.prefix).into())
    }

    fn owns(&self, row: &Export) -> bool {
        row.key.starts_with(&self.prefix)
    }

    fn is_restored(&self, _: &Export) -> bool {
        false
    }

    fn cluster(&self) -> &ClusterName {
        &self.own.name
    }
}

#[cfg(test)]
mod tests {
    use super::super::resources::{Identities, Ips, Nodes};
    use super::*;

    fn copies<S: Shape>(name: &str, value: &str) -> Result<bool, String> {
        let own = Own {
            name: "east".parse().unwrap(),
            id: model::ClusterId::try_new(2).unwrap(),
            layout: model::ClusterIdLayout::Max255,
        };
        let copied = Copied::<S>::new(own);
        let key = format!("{}{name}", copied.prefix());
        let value = value.to_owned().into();
        let kv =
            KeyValue { key: key.clone().into(), value, create_revision: 1, mod_revision: 1, version: 1, lease: None };
        match copied.decode(&key, name, &kv).map_err(|error| error.to_string())? {
            Decoded::Row(row) => {
                assert_eq!((&*row.key, &row.value[..]), (key.as_str(), &kv.value[..]));
                Ok(true)
            }
            Decoded::Absent => Ok(false),
        }
    }

    /// Two clusters share a store; only the keys of one are exported.
    #[test]
    fn of_a_shared_store_only_what_is_ours_goes_out() {
        let labels = |cluster: &str| format!("k8s:app=a;k8s:io.cilium.k8s.policy.cluster={cluster};");
        for (number, cluster, wanted) in
            [("131073", "east", true), ("196609", "east", false), ("131073", "west", false), ("1000", "east", false)]
        {
            assert_eq!(copies::<Identities>(number, &labels(cluster)), Ok(wanted), "{number} of {cluster}");
        }
        let ip = |id: u32| format!(r#"{{"IP":"10.0.0.1","Mask":null,"HostIP":"","ID":{id},"Key":0,"Metadata":""}}"#);
        for (id, wanted) in [(131_073, true), (196_609, false), (5, true), (1000, false)] {
            assert_eq!(copies::<Ips>("10.0.0.1", &ip(id)), Ok(wanted), "{id}");
        }
        assert!(copies::<Ips>("10.0.0.2", &ip(131_073)).unwrap_err().contains("10.0.0.1"));
        assert_eq!(copies::<Nodes>("a", "of a later version"), Ok(true));
    }
}

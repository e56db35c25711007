//! Imports what a cluster shares under its own name: services, their endpoint slices and service exports. These keys have no
//! lease, and end with `<namespace>/<name>`.

use std::marker::PhantomData;
use std::sync::Arc;

use kvstore::KeyValue;
use model::{ClusterId, ClusterName, ServiceName};
use statedb::{Row, Writer};

use crate::{Admitted, BrokenRule, ClaimValidator, Decode, Decoded, DeleteHold, Import, KeyError, Mark};

/// A row of what is shared.
pub trait Shared: Row<Key = (ServiceName, ClusterName)> {
    /// As [`Decode::RESOURCE`].
    const RESOURCE: &'static str;

    /// The prefix of a cluster's keys.
    fn prefix(source: wire::Source<'_>, cluster: &ClusterName) -> String;

    /// Parses a key and its value.
    ///
    /// # Errors
    ///
    /// As [`Decode::decode`].
    fn read(key: &str, name: &str, value: &[u8]) -> Result<Decoded<Self>, KeyError>;

    /// The id of its cluster, if the value has one.
    fn cluster_id(&self) -> Option<ClusterId>;

    /// As [`Decode::admit`].
    ///
    /// # Errors
    ///
    /// As [`Decode::admit`].
    fn admit(self, validator: &dyn ClaimValidator) -> Admitted<Self>;

    /// As [`Decode::marks`].
    fn marks(before: Option<&Self>, after: Option<&Self>) -> Vec<Mark>;
}

/// Reads what one cluster shares.
pub struct SharedDecode<T> {
    /// The cluster.
    pub cluster: ClusterName,
    /// Its number.
    pub cluster_id: ClusterId,
    /// What it may claim.
    pub validator: Option<Arc<dyn ClaimValidator>>,
    /// Creates a decoder for this kind of row.
    pub kind: PhantomData<fn() -> T>,
}

// === impl Import ===

impl Import {
    /// Imports what a cluster shares. The source is announced at once; the future runs until it is dropped.
    pub fn shared<T: Shared>(
        self,
        cluster_id: ClusterId,
        writer: Writer<T>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let prefix = T::prefix(self.wire_source(), &self.cluster);
        let (cluster, validator) = (self.cluster.clone(), self.validator.clone());
        self.run(SharedDecode { cluster, cluster_id, validator, kind: PhantomData }, prefix, writer)
    }
}

// === impl SharedDecode ===

impl<T: Shared> Decode for SharedDecode<T> {
    type Row = T;
    const RESOURCE: &'static str = T::RESOURCE;
    const REFUSAL_WITHDRAWS: bool = false;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;
    const IS_OF_OPERATOR: bool = true;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<T>, KeyError> {
        let read = T::read(key, name, &kv.value)?;
        let Decoded::Row(row) = &read else { return Ok(read) };
        let Self { cluster, cluster_id, .. } = self;
        let (_, owner) = row.key();
        if owner != *cluster {
            let expected = cluster.clone();
            return Err(BrokenRule::Cluster { field: "cluster", found: owner, expected }.of(key));
        }
        match row.cluster_id().filter(|id| id != cluster_id) {
            Some(found) => {
                let (cluster, expected) = (cluster.clone(), *cluster_id);
                Err(BrokenRule::ClusterId { field: "clusterID", found, cluster, expected }.of(key))
            }
            None => Ok(read),
        }
    }

    fn admit(&self, row: T) -> Admitted<T> {
        match &self.validator {
            Some(validator) => row.admit(&**validator),
            None => Ok((row, None)),
        }
    }

    fn name(&self, row: &T) -> String {
        row.key().0.to_string()
    }

    fn row_key(&self, name: &str) -> Option<T::Key> {
        name.parse::<ServiceName>().ok().map(|name| (name, self.cluster.clone()))
    }

    fn owns(&self, row: &T) -> bool {
        row.key().1 == self.cluster
    }

    /// Rows have no mark for this: those that the first list did not write are from the disk.
    fn is_restored(&self, _row: &T) -> bool {
        true
    }

    fn marks(before: Option<&T>, after: Option<&T>) -> Vec<Mark> {
        T::marks(before, after)
    }

    fn cluster(&self) -> &ClusterName {
        &self.cluster
    }
}

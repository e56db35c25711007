//! How the keys of a prefix become rows: the one part of an import that differs from table to table.

use std::net::IpAddr;

use kvstore::KeyValue;
use model::ClusterName;
use statedb::Row;

use crate::{Admitted, KeyError, Mark};

/// Turns the keys of one prefix into rows of one table.
pub trait Decode: Send + Sync + 'static {
    /// The row that a key becomes.
    type Row: Row;

    /// For status, alarms and metrics: `nodes`, `ip`, `identities`, `services`, `endpointslices`,
    /// `service-addresses`.
    const RESOURCE: &'static str;

    /// Whether a refused update also deletes the row of the key's value before. For addresses it does, because the writer
    /// replaced the old claim. For everything else the last valid row stays.
    const REFUSAL_WITHDRAWS: bool;

    /// Which deletes are held until their writer had time to put the keys again.
    const DELETE_HOLD: DeleteHold;

    /// Whether the operator writes the keys. Nodes that are back in a replaced store then say nothing of them.
    const IS_OF_OPERATOR: bool = false;

    /// Whether the table may hold rows of an earlier run, which the first list replaces.
    const IS_PERSISTED: bool = true;

    /// Reads a key and its value. `name` is the rest of the key after the prefix.
    ///
    /// # Errors
    ///
    /// Which rule the key breaks; it is then quarantined.
    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<Self::Row>, KeyError>;

    /// Whether this value says that its key is about to be deleted on purpose. That delete is never held.
    fn announces_delete(_value: &[u8]) -> bool {
        false
    }

    /// Checks a well-formed row against the claims of all other clusters, and removes what is not its cluster's.
    ///
    /// # Errors
    ///
    /// When nothing of the row may be used. A later call may accept it, because other clusters' claims change.
    fn admit(&self, row: Self::Row) -> Admitted<Self::Row>;

    /// The rest of a key that becomes this row.
    fn name(&self, row: &Self::Row) -> String;

    /// The row that a key of this name would become; `None` when it can be none of ours.
    fn row_key(&self, name: &str) -> Option<<Self::Row as Row>::Key>;

    /// Whether a row in the table is one that this import may replace and delete.
    fn owns(&self, row: &Self::Row) -> bool;

    /// Whether a row of this cluster comes from an earlier run's disk.
    fn is_restored(&self, row: &Self::Row) -> bool;

    /// The addresses of the machine that a row stands for, or that it is on.
    fn hosts(_row: &Self::Row) -> impl Iterator<Item = IpAddr> {
        std::iter::empty()
    }

    /// The entries of kernel maps that a change leads to, to measure how long it takes; `None` stands for an absent row.
    fn marks(_before: Option<&Self::Row>, _after: Option<&Self::Row>) -> Vec<Mark> {
        Vec::new()
    }

    /// The cluster whose keys these are.
    fn cluster(&self) -> &ClusterName;
}

/// Which deletes are held for [`HOLD`](crate::HOLD) before the row goes, so that a writer that only lost its lease can put its
/// keys again. A mass delete is held in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteHold {
    /// Only mass deletes: the keys carry no lease, so somebody deleted them on purpose.
    MassOnly,
    /// Also deletes of several keys at one revision: etcd deletes the keys of an ended lease in one revision, while writers
    /// delete their keys one by one.
    SameRevision,
    /// Every delete that was not announced: a node that leaves ends its lease, and one that only lost its lease comes back
    /// (Cilium delays deletes of nodes, too).
    Every,
}

/// The meaning of a valid key.
#[derive(Debug, Clone, PartialEq)]
pub enum Decoded<R> {
    /// This row.
    Row(R),
    /// The key is treated as if it did not exist.
    Absent,
}

//! A transaction that tries to use a number, and its result.

use bytes::Bytes;
use kvstore::Revision;
use model::{Labels, NumericIdentity};

/// One transaction that tries to use a number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    /// The labels.
    pub labels: Labels,
    /// The number to use.
    pub number: NumericIdentity,
    /// The required state of the number.
    pub mode: Mode,
    /// The required state of the nodes that use the labels. The number in use decides, not the newest one: when nobody
    /// uses the labels, Cilium allocates a new number even if old ones still exist.
    pub users: Users,
    /// The revision of the store's reservation when the number was chosen; 0 if there was none. Only [`Mode::New`] needs it.
    pub reservation: Revision,
}

/// The nodes that use a label set, and their numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Users {
    /// No node.
    Nobody,
    /// At least one node, and all have the attempt's number.
    All,
    /// Several nodes with different numbers. The node with this slave key has the attempt's number.
    One(Bytes),
    /// Nodes with a number outside of the cluster's range, from before its id was changed. They do not count.
    Former {
        /// Their number.
        number: NumericIdentity,
        /// The slave key of one of them; `None` if all users must have that number.
        key: Option<Bytes>,
    },
}

/// The state of the number that an attempt requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The number is unused.
    New,
    /// The number has these labels.
    Known,
    /// The number's master key is missing although nodes use the number. The attempt creates it again.
    Recreate,
}

/// The result of an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The keys were written.
    Done,
    /// Another client holds a lock on the labels or the number.
    Locked,
    /// The number is in use.
    Taken,
    /// The number was deleted recently. Other nodes may still map it to its old labels.
    Freed,
    /// The store's reservation has changed since the number was chosen.
    Outdated,
    /// Other nodes use the labels in a different way than required. Lists their numbers and slave keys.
    Users(Vec<(NumericIdentity, Bytes)>),
    /// The number has other labels.
    Different,
    /// The number's master key is missing although our table still has it. This happens when the store was wiped.
    Missing,
    /// The store did not respond, or returned an error.
    Failed(String),
}

//! The transaction that deletes one number.

use bytes::Bytes;
use kvstore::{Compare, LeaseId, Op, Txn};
use model::ClusterName;
use wire::{identity, own};

use super::Unused;

/// Deletes the key of a number if it is unchanged, has no user, and nobody allocates a number for the same
/// labels. `held` proves that we still hold the lock on the number. The number is not assigned again for as
/// long as the lease `freed` lives.
pub(super) fn build(unused: &Unused, held: Compare, cluster: &ClusterName, freed: LeaseId) -> Txn {
    let master: Bytes = identity::id_key(unused.number).into();
    let users = format!("{}{}/", identity::value_prefix_all(), unused.labels);
    let allocators = format!("{}{}/", identity::locks_prefix(), unused.labels);
    Txn::when([
        held,
        Compare::ModRevision(master.clone(), unused.mod_revision),
        Compare::PrefixEmpty(users.into()),
        Compare::PrefixEmpty(allocators.into()),
    ])
    .then([Op::delete(master), Op::put(own::freed_key(cluster, unused.number), "", Some(freed))])
}

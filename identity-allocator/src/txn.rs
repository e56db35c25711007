//! Builds the transaction for an attempt, and interprets the response.
//!
//! Nodes that allocate for the same labels at the same time try the same number first (`pick.rs`). Therefore, if the
//! transaction cannot create the number, it tries to use it. A node that comes second thus also succeeds with a single
//! request.

use std::net::IpAddr;

use bytes::Bytes;
use kvstore::{Compare, LeaseId, Op, OpResult, Range, Txn};
use model::{ClusterName, NumericIdentity};
use wire::{identity, own};

use crate::{Attempt, Mode, Outcome, Users};

/// The order of the queries in the else branch.
const LOCKS: usize = 0;
const NUMBER_LOCKS: usize = 1;
const MASTER: usize = 2;
const USERS: usize = 3;
const FREED: usize = 4;
const RESERVATION: usize = 5;

/// Maximum number of slave keys that a failed transaction returns. If there are more, the others are assumed to be like
/// these.
const MAX_USERS: u32 = 256;

/// The key with which this node marks the attempt's labels as used.
pub(crate) fn slave_key(labels: &model::Labels, node_ip: IpAddr) -> Bytes {
    identity::value_key(labels, node_ip).into()
}

/// Builds the transaction. Either all conditions hold and the keys are written, or nothing is written and the response
/// contains the reason.
pub(crate) fn build(attempt: &Attempt, cluster: &ClusterName, node_ip: IpAddr, lease: LeaseId) -> Txn {
    let then_use = (attempt.mode, &attempt.users) == (Mode::New, &Users::Nobody);
    let made = branch(attempt, cluster, node_ip, lease);
    if !then_use {
        return made.or_else(looks(attempt, cluster));
    }
    let use_it = Attempt { mode: Mode::Known, users: Users::All, ..attempt.clone() };
    made.or_else([Op::Txn(branch(&use_it, cluster, node_ip, lease).or_else(looks(attempt, cluster)))])
}

/// The queries that find the reason for a failure.
fn looks(attempt: &Attempt, cluster: &ClusterName) -> [Op; 6] {
    let look = |range: Range, limit| Op::Range(range.limit(limit));
    [
        look(Range::prefix(locks(attempt)), 1),
        look(Range::prefix(number_locks(attempt)), 1),
        look(Range::key(identity::id_key(attempt.number)), 1),
        look(Range::prefix(identity::value_prefix(&attempt.labels)), MAX_USERS),
        look(Range::key(own::freed_key(cluster, attempt.number)), 1),
        // The value may be too large to come back with each attempt of a batch.
        Op::Txn(Txn::when([same_reservation(attempt, cluster)])),
    ]
}

fn same_reservation(attempt: &Attempt, cluster: &ClusterName) -> Compare {
    Compare::ModRevision(own::reservation_key(cluster).into(), attempt.reservation)
}

fn locks(attempt: &Attempt) -> Bytes {
    format!("{}/", identity::lock_path(&attempt.labels)).into()
}

fn number_locks(attempt: &Attempt) -> Bytes {
    format!("{}/", identity::id_lock_path(attempt.number)).into()
}

fn branch(attempt: &Attempt, cluster: &ClusterName, node_ip: IpAddr, lease: LeaseId) -> Txn {
    let Attempt { labels, number, mode, .. } = attempt;
    let master: Bytes = identity::id_key(*number).into();
    let value: Bytes = identity::encode(labels).into();
    let users: Bytes = identity::value_prefix(labels).into();
    let freed: Bytes = own::freed_key(cluster, *number).into();
    let mut compares = vec![Compare::PrefixEmpty(locks(attempt)), Compare::PrefixEmpty(number_locks(attempt))];
    let mut puts = Vec::new();
    match mode {
        Mode::Known => compares.push(Compare::Value(master.clone(), value)),
        Mode::New | Mode::Recreate => {
            compares.push(Compare::Version(master.clone(), 0));
            compares.push(Compare::Version(freed, 0));
            puts.push(Op::put(master, value, None));
        }
    }
    if *mode == Mode::New {
        compares.push(same_reservation(attempt, cluster));
    }
    let text: Bytes = identity::encode_number(*number).into();
    compares.push(match &attempt.users {
        Users::Nobody => Compare::PrefixEmpty(users),
        Users::All => Compare::PrefixValue(users, text.clone()),
        Users::One(key) => Compare::Value(key.clone(), text.clone()),
        Users::Former { number, key: None } => Compare::PrefixValue(users, identity::encode_number(*number).into()),
        Users::Former { number, key: Some(key) } => {
            Compare::Value(key.clone(), identity::encode_number(*number).into())
        }
    });
    let slave = slave_key(labels, node_ip);
    puts.push(Op::put(slave, text, Some(lease)));
    Txn::when(compares).then(puts)
}

/// Determines the outcome from the response.
pub(crate) fn outcome(attempt: &Attempt, succeeded: bool, results: &[OpResult]) -> Outcome {
    if succeeded {
        return Outcome::Done;
    }
    if let [OpResult::Txn { succeeded, results }] = results {
        return outcome(attempt, *succeeded, results);
    }
    let found = |at: usize| match results.get(at) {
        Some(OpResult::Range(kvs)) => kvs.as_slice(),
        _ => &[],
    };
    if !found(LOCKS).is_empty() || !found(NUMBER_LOCKS).is_empty() {
        return Outcome::Locked;
    }
    let ours = identity::encode(&attempt.labels);
    // The prefix also matches longer label strings, so keep only keys with exactly these labels.
    let of_ours = |kv: &&kvstore::KeyValue| {
        let parsed = std::str::from_utf8(&kv.key).ok().and_then(identity::parse_value_key);
        parsed.is_some_and(|(labels, _)| labels.as_bytes() == ours)
    };
    let users: Vec<(NumericIdentity, Bytes)> = found(USERS)
        .iter()
        .filter(of_ours)
        .filter_map(|kv| {
            let number = identity::decode_number(&String::from_utf8_lossy(&kv.key), &kv.value).ok()?;
            Some((number, kv.key.clone()))
        })
        .collect();
    let all_have = |meant: NumericIdentity| !users.is_empty() && users.iter().all(|(number, _)| *number == meant);
    let one_has =
        |meant: NumericIdentity, key: &Bytes| users.iter().any(|(number, user)| (*number, user) == (meant, key));
    let as_meant = match &attempt.users {
        Users::Nobody => users.is_empty(),
        Users::All => all_have(attempt.number),
        Users::One(key) => one_has(attempt.number, key),
        Users::Former { number, key: None } => all_have(*number),
        Users::Former { number, key: Some(key) } => one_has(*number, key),
    };
    let has_ours = found(MASTER).iter().any(|kv| kv.value == ours);
    let is_outdated = matches!(results.get(RESERVATION), Some(OpResult::Txn { succeeded: false, .. }));
    match attempt.mode {
        Mode::Known if found(MASTER).is_empty() => Outcome::Missing,
        Mode::Known if !has_ours => Outcome::Different,
        _ if !as_meant => Outcome::Users(users),
        Mode::New if is_outdated => Outcome::Outdated,
        Mode::Recreate if has_ours => Outcome::Different,
        _ if found(MASTER).is_empty() && !found(FREED).is_empty() => Outcome::Freed,
        _ => Outcome::Taken,
    }
}

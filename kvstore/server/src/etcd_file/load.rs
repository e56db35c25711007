//! Loads an etcd database, with the same revisions, versions, leases, users and compact revision that etcd has after
//! its own restore.

use std::time::Instant;

use prost::Message;

use super::{
    AUTH, AUTH_ENABLED, AUTH_REVISION, AUTH_ROLES, AUTH_USERS, CONSISTENT_INDEX, FINISHED_COMPACTION, KEY, LEASE,
    LeaseRow, MEMBERS, META, SCHEDULED_COMPACTION, STORE_IDS, TERM,
    row::{self, Row},
};
use crate::{
    bbolt::{BoltError, Bucket, Database},
    core::{Auth, MIN_TTL_SECS, state::State},
    pb::authpb::{Role, User},
};

/// The latest IDs that are taken from a file. Members send them with each call of a former one.
const MAX_STORE_IDS: usize = 64;

/// Reads the whole database. Every lease gets its whole TTL from `now` on. The state has no IDs of its own: those of
/// the store that saved the file are its former ones. Alarms are dropped, because they belong to members that no longer exist.
///
/// # Errors
/// When the file is damaged, or has rows that etcd does not write.
pub(crate) fn load(mut database: Database, now: Instant) -> Result<State, BoltError> {
    let buckets = database.buckets()?;
    let mut state = State::new(0, 0);
    let mut compacted = None;
    each(&mut database, &buckets, META, |key, value| {
        match key {
            // A compaction that was only scheduled counts, too: etcd would finish it.
            FINISHED_COMPACTION | SCHEDULED_COMPACTION => compacted = compacted.max(Some(row::revision(value)?)),
            CONSISTENT_INDEX => state.applied = number(value)?,
            TERM => state.applied_term = number(value)?,
            _ => {}
        }
        Ok(())
    })?;
    each(&mut database, &buckets, LEASE, |_, value| {
        let lease: LeaseRow = decode(value)?;
        state.leases.grant(now, lease.id, lease.ttl_secs.max(MIN_TTL_SECS));
        Ok(())
    })?;
    each(&mut database, &buckets, MEMBERS, |_, value| {
        let member: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
        let ids = member[STORE_IDS].as_array().into_iter().flatten();
        state.former_clusters = ids.rev().filter_map(serde_json::Value::as_u64).take(MAX_STORE_IDS).collect();
        Ok(())
    })?;
    let mut last = 1;
    each(&mut database, &buckets, KEY, |key, value| {
        let row = Row::decode(key, value)?;
        last = row.revision;
        if let Some(kv) = row.kv {
            let change = state.store.restore_version(row.revision, row.sub, &kv);
            state.leases.apply_change(&change);
        }
        Ok(())
    })?;
    state.store.finish_restore(last, compacted);

    let (mut enabled, mut revision, mut users, mut roles) = (false, 0, Vec::<User>::new(), Vec::<Role>::new());
    each(&mut database, &buckets, AUTH, |key, value| {
        match key {
            AUTH_ENABLED => enabled = value == [1],
            // The revision is incremented later and must not overflow.
            AUTH_REVISION => revision = number(value)?.min(u64::MAX / 2),
            _ => {}
        }
        Ok(())
    })?;
    each(&mut database, &buckets, AUTH_USERS, |_, value| decode(value).map(|user| users.push(user)))?;
    each(&mut database, &buckets, AUTH_ROLES, |_, value| decode(value).map(|role| roles.push(role)))?;
    state.auth = Auth::from_etcd((enabled, revision), users, roles).map_err(|rule| database.damaged(0, rule))?;
    Ok(state)
}

/// Reads a bucket. A missing one is empty: older versions of etcd have fewer buckets.
fn each(
    database: &mut Database,
    buckets: &[Bucket],
    name: &str,
    show: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
) -> Result<(), BoltError> {
    let bucket = buckets.iter().find(|bucket| bucket.name == name.as_bytes());
    bucket.map_or(Ok(()), |bucket| database.each(bucket, show))
}

fn decode<M: Message + Default>(value: &[u8]) -> Result<M, String> {
    M::decode(value).map_err(|error| format!("a value does not decode: {error}"))
}

fn number(value: &[u8]) -> Result<u64, String> {
    let bytes = value.try_into().map_err(|_| format!("{} is no number", value.escape_ascii()))?;
    Ok(u64::from_be_bytes(bytes))
}

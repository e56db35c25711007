//! Converts the state to and from etcd's database format, which is our format of snapshots: etcd's tools restore our
//! snapshots, and we restore etcd's.
//!
//! ```text
//!  SnapshotMeta, references to versions ──Plan──> bbolt::Writer ──> stream
//!  file ──bbolt::Database──> State, or Figures
//! ```
//! Sources of names and values: etcd's server/storage/schema/, server/storage/mvcc/{revision,kvstore,store}.go.
//!
//! We write the schema of etcd 3.5: etcd 3.5 can read it, and 3.6 upgrades it by itself. So the file has no cluster
//! version.

mod figures;
mod load;
mod plan;
mod row;
mod rows;
#[cfg(test)]
mod tests;

use std::io::{self, Write};

use bytes::Bytes;
use prost::Message;

use crate::{
    core::{SnapshotMeta, state::State},
    pb::etcdserverpb::Member,
};
pub(crate) use figures::figures;
pub(crate) use load::load;
pub(crate) use plan::Plan;
#[cfg(test)]
pub(crate) use tests::written;

const ALARM: &str = "alarm";
const AUTH: &str = "auth";
const AUTH_ROLES: &str = "authRoles";
const AUTH_USERS: &str = "authUsers";
const CLUSTER: &str = "cluster";
const KEY: &str = "key";
const LEASE: &str = "lease";
const MEMBERS: &str = "members";
const MEMBERS_REMOVED: &str = "members_removed";
const META: &str = "meta";

const AUTH_ENABLED: &[u8] = b"authEnabled";
const AUTH_REVISION: &[u8] = b"authRevision";
const CONF_STATE: &[u8] = b"confState";
const CONSISTENT_INDEX: &[u8] = b"consistent_index";
const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
const TERM: &[u8] = b"term";

/// A field that we add to the member's JSON. etcd skips it, and its restore drops the member.
const STORE_IDS: &str = "causewayStoreIDs";

/// A lease as etcd stores it.
#[derive(Clone, PartialEq, Message)]
struct LeaseRow {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl_secs: i64,
}

/// Writes the database of a state that does not change meanwhile.
pub(crate) fn write<W: Write>(state: &State, member: &Member, to: W) -> io::Result<W> {
    const KEYS_AT_ONCE: usize = 1_000;
    let meta = SnapshotMeta::of(state);
    let mut places = Vec::new();
    let mut next = Some(Bytes::from_static(&[0]));
    while let Some(start) = next {
        next = state.store.places(&start, meta.revisions(), KEYS_AT_ONCE, &mut places);
    }
    Plan::new(&meta, member, places).write(to, |places, buf| {
        places.iter().for_each(|place| state.store.record(place, buf));
        Ok(())
    })
}

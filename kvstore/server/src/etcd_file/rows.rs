//! The rows of all buckets except that of the versions.

use prost::Message;
use serde_json::json;

use super::{
    ALARM, AUTH, AUTH_ENABLED, AUTH_REVISION, AUTH_ROLES, AUTH_USERS, CLUSTER, CONF_STATE, CONSISTENT_INDEX,
    FINISHED_COMPACTION, LEASE, LeaseRow, MEMBERS, MEMBERS_REMOVED, META, SCHEDULED_COMPACTION, STORE_IDS, TERM, row,
};
use crate::{
    core::SnapshotMeta,
    pb::etcdserverpb::{AlarmMember, Member},
};

pub(super) type Rows = Vec<(Vec<u8>, Vec<u8>)>;
pub(super) type Bucket = (&'static str, Rows);

/// Returns the buckets whose names sort before and after that of the versions.
pub(super) fn around(meta: &SnapshotMeta, member: &Member) -> (Vec<Bucket>, Vec<Bucket>) {
    let alarm = |(alarm, member_id): &(i32, u64)| {
        (AlarmMember { member_id: *member_id, alarm: *alarm }.encode_to_vec(), Vec::new())
    };
    let lease = |(id, ttl_secs): &(i64, i64)| {
        (id.to_be_bytes().to_vec(), LeaseRow { id: *id, ttl_secs: *ttl_secs }.encode_to_vec())
    };
    let auth = &meta.auth;
    let before = vec![
        (ALARM, sorted(meta.alarms.iter().map(alarm))),
        (
            AUTH,
            vec![
                (AUTH_ENABLED.to_vec(), vec![u8::from(auth.is_enabled())]),
                (AUTH_REVISION.to_vec(), auth.revision().to_be_bytes().to_vec()),
            ],
        ),
        (AUTH_ROLES, sorted(auth.etcd_roles().map(|role| (role.name.to_vec(), role.encode_to_vec())))),
        (AUTH_USERS, sorted(auth.etcd_users().map(|user| (user.name.to_vec(), user.encode_to_vec())))),
        (CLUSTER, Rows::new()),
    ];
    let after = vec![
        (LEASE, sorted(meta.leases.iter().map(lease))),
        (MEMBERS, vec![(format!("{:x}", member.id).into_bytes(), described(member, &meta.store_ids))]),
        (MEMBERS_REMOVED, Rows::new()),
        (META, meta_rows(meta, member)),
    ];
    (before, after)
}

fn meta_rows(meta: &SnapshotMeta, member: &Member) -> Rows {
    let voters = json!({ "voters": [member.id], "auto_leave": false });
    let mut rows = vec![
        (CONF_STATE.to_vec(), voters.to_string().into_bytes()),
        (CONSISTENT_INDEX.to_vec(), meta.index.to_be_bytes().to_vec()),
        (TERM.to_vec(), meta.term.to_be_bytes().to_vec()),
    ];
    if let Some(compacted) = meta.compacted {
        // Compacted versions are not in the file, so the compaction is recorded as finished.
        rows.extend(
            [FINISHED_COMPACTION, SCHEDULED_COMPACTION].map(|name| (name.to_vec(), row::key(compacted, 0, false))),
        );
    }
    sorted(rows.into_iter())
}

/// The JSON of etcd's `membership.Member`.
fn described(member: &Member, store_ids: &[u64]) -> Vec<u8> {
    let Member { id, name, peer_ur_ls, client_ur_ls, .. } = member;
    json!({ "id": id, "peerURLs": peer_ur_ls, "name": name, "clientURLs": client_ur_ls, STORE_IDS: store_ids })
        .to_string()
        .into_bytes()
}

/// Rows must be sorted by bytes, which differs from the order of numbers.
fn sorted(rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Rows {
    let mut rows: Rows = rows.collect();
    rows.sort_unstable();
    rows
}

//! What goes through a database of etcd comes back: every revision that can be read, leases, users.

use std::{fs::File, io::Write as _, time::Instant};

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::{
    bbolt::{BoltError, Database},
    core::{
        SnapshotMeta,
        auth::{AuthWrite, Principal},
        state::{State, Write},
    },
    pb::{
        authpb::{Permission, permission::Type},
        etcdserverpb::{
            self as pb, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
            AuthUserGrantRoleRequest, CompactionRequest, DeleteRangeRequest, Member, PutRequest, RequestOp, TxnRequest,
            request_op::Request,
        },
    },
};

fn member() -> Member {
    Member { id: 0x3E, name: "default".to_owned(), ..Member::default() }
}

/// As a running store makes it.
pub(crate) fn written(state: &State) -> Vec<u8> {
    let meta = SnapshotMeta::of(state);
    let (mut places, mut next) = (Vec::new(), Some(Bytes::from_static(&[0])));
    while let Some(start) = next {
        next = state.store.places(&start, meta.revisions(), 5, &mut places);
    }
    let plan = Plan::new(&meta, &member(), places);
    let len = plan.len();
    let bytes = plan.write(Vec::new(), |places, buf| {
        places.iter().for_each(|place| state.store.record(place, buf));
        Ok(())
    });
    let bytes = bytes.unwrap();
    assert_eq!(bytes.len() as u64, len);
    bytes
}

fn database(bytes: &[u8]) -> Result<Database, BoltError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    File::create(&path).unwrap().write_all(bytes).unwrap();
    Database::open(File::open(&path).unwrap(), path, bytes.len() as u64)
}

fn reloaded(state: &State) -> State {
    load(database(&written(state)).unwrap(), Instant::now()).unwrap()
}

fn apply(state: &mut State, write: &Write) -> bool {
    state.apply(Instant::now(), 1, &Principal::Store, write).is_ok()
}

fn put(key: u8, value: usize, lease: i64) -> PutRequest {
    PutRequest { key: vec![b'k', key].into(), value: vec![key; value].into(), lease, ..PutRequest::default() }
}

fn delete(from: u8, to: u8) -> DeleteRangeRequest {
    DeleteRangeRequest { key: vec![b'k', from].into(), range_end: vec![b'k', to].into(), prev_kv: false }
}

fn write() -> impl Strategy<Value = Write> {
    let op = |request| RequestOp { request: Some(request) };
    let len = prop_oneof![9 => 0usize..60, 1 => 2_000usize..9_000];
    prop_oneof![
        8 => (0..40u8, len, 0..4i64).prop_map(|(key, value, lease)| Write::Put(put(key, value, lease))),
        3 => (0..40u8, 1..9u8).prop_map(|(key, width)| Write::DeleteRange(delete(key, key + width))),
        2 => (0..30u8, 0..30u8).prop_map(move |(one, two)| {
            let success = vec![op(Request::RequestPut(put(one, 9, 0))), op(Request::RequestDeleteRange(delete(two, two + 5)))];
            Write::Txn(TxnRequest { success, ..TxnRequest::default() })
        }),
        1 => (1..4i64).prop_map(|id| Write::LeaseGrant { id, ttl_secs: 60 * id }),
        1 => (1..4i64).prop_map(Write::LeaseRevoke),
        2 => (0..200i64).prop_map(|revision| Write::Compact(CompactionRequest { revision, physical: false })),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_state_comes_back(writes in prop::collection::vec(write(), 0..150), swept in any::<bool>(), bump in 0..3i64) {
        let mut state = State::new(1, 2);
        for write in &writes {
            apply(&mut state, write);
            if swept {
                state.store.sweep(3);
            }
        }
        state.store.bump(bump * 1_000, bump == 2);
        let again = reloaded(&state);
        prop_assert_eq!(again.store.revision(), state.store.revision());
        prop_assert_eq!(again.store.compacted(), state.store.compacted());
        prop_assert_eq!(again.store.key_count(), state.store.key_count());
        prop_assert_eq!(again.leases.rows().collect::<Vec<_>>(), state.leases.rows().collect::<Vec<_>>());
        for id in 1..4 {
            let names = |state: &State| {
                let mut names: Vec<_> = state.leases.keys(id).map(|key| state.store.name(key).to_vec()).collect();
                names.sort_unstable();
                names
            };
            prop_assert_eq!(names(&again), names(&state), "lease {}", id);
        }
        prop_assert_eq!(again.hash(), state.hash());
        let figures = figures(database(&written(&state)).unwrap()).unwrap();
        prop_assert_eq!(figures.revision, state.store.revision());
        prop_assert_eq!(figures.keys, state.store.key_count() + u64::from(bump > 0));
    }
}

#[test]
fn users_keep_their_passwords_and_permissions() {
    let mut state = State::new(1, 2);
    let user = |name: &str| AuthUserAddRequest {
        name: name.to_owned(),
        hashed_password: "aGFzaA==".to_owned(),
        ..AuthUserAddRequest::default()
    };
    let grant = |user: &str, role: &str| AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
    let permission = Permission { perm_type: Type::Read as i32, key: "a".into(), range_end: "c".into() };
    for change in [
        AuthWrite::UserAdd(user("root")),
        AuthWrite::UserAdd(user("alice")),
        AuthWrite::UserGrantRole(grant("root", "root")),
        AuthWrite::RoleAdd(AuthRoleAddRequest { name: "reader".to_owned() }),
        AuthWrite::RoleGrantPermission(AuthRoleGrantPermissionRequest {
            name: "reader".to_owned(),
            perm: Some(permission),
        }),
        AuthWrite::UserGrantRole(grant("alice", "reader")),
        AuthWrite::Enable,
    ] {
        let _ = apply(&mut state, &Write::Auth(change));
    }
    assert!(state.auth.is_enabled());
    let again = reloaded(&state);
    assert!(again.auth.is_enabled());
    assert_eq!(again.auth.revision(), state.auth.revision());
    assert_eq!(again.auth.etcd_users().collect::<Vec<_>>(), state.auth.etcd_users().collect::<Vec<_>>());
    assert_eq!(again.auth.etcd_roles().collect::<Vec<_>>(), state.auth.etcd_roles().collect::<Vec<_>>());
    assert_eq!(again.auth.size(), state.auth.size());
    assert_eq!(again.auth.etcd_users().next().unwrap().password, "hash");
}

#[test]
fn alarms_and_the_member_are_told_to_etcd() {
    let mut state = State::new(1, 0x3E);
    state.alarms.insert((pb::AlarmType::Nospace as i32, 0x3E));
    let mut database = database(&written(&state)).unwrap();
    let buckets = database.buckets().unwrap();
    let mut rows = |name: &str| {
        let mut rows = Vec::new();
        let bucket = buckets.iter().find(|bucket| bucket.name == name.as_bytes()).unwrap();
        let shown = database.each(bucket, |key, value| {
            rows.push((String::from_utf8_lossy(key).into_owned(), String::from_utf8_lossy(value).into_owned()));
            Ok(())
        });
        shown.unwrap();
        rows
    };
    assert_eq!(rows(ALARM), [("\x08\x3e\x10\x01".to_owned(), String::new())]);
    let (id, told) = rows(MEMBERS).remove(0);
    assert!(id == "3e" && told.contains(r#""name":"default""#), "{id}: {told}");
    assert_eq!(buckets.len(), 10);
}

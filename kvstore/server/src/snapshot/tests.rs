//! Snapshot files as users have them: of earlier releases, without checksum, or written by etcd.

use std::fs;

use super::*;
use crate::{
    core::{checkpoint::Checkpointer, state::State},
    disk::{Identity, SnapshotWriter},
};

fn state() -> State {
    let mut state = State::new(7, 8);
    for number in 0..2_000 {
        state.store.put(format!("key/{:04}", number % 900).as_bytes(), &[b'v'; 100], 0, 0);
        state.store.commit();
    }
    assert!(state.store.compact(700).is_ok());
    state
}

/// Saved by a store that wrote frames: five keys, one deleted, one on a lease, compacted at revision 8, and two users.
const EARLIER: &[u8] = include_bytes!("../../../../tests/released/9594d19/snapshot");

/// Saved by etcdctl of an etcd 3.6.16: nine keys, one deleted and one larger than a page, one on a lease, compacted at
/// revision 20, and a user.
const ETCD: &[u8] = include_bytes!("etcd-3.6.16.snapshot");

/// As releases before those of databases wrote it.
fn frames(state: &State) -> Vec<u8> {
    let mut writer = SnapshotWriter::new(Vec::new(), Identity { cluster_id: 7, member_id: 8 }, 1, 1).unwrap();
    let mut frames = Checkpointer::new(state);
    while let Some(frame) = frames.next(state) {
        writer.write(&frame).unwrap();
    }
    writer.finish().unwrap()
}

/// Regression: a store whose lost members had filled their disks could not be recovered.
#[test]
fn no_alarm_stops_the_changes_of_a_recovery() {
    use crate::pb::etcdserverpb::AlarmType;

    let mut state = state();
    state.alarms.extend([(AlarmType::Nospace as i32, 9), (AlarmType::Corrupt as i32, 0)]);
    let added = vec![("new".to_owned(), b"v".to_vec())];
    Changes { deleted_prefixes: vec!["key/".to_owned()], added: added.clone(), ..Changes::default() }
        .apply(&mut state)
        .unwrap();
    assert_eq!(Vec::from_iter(keys_of(&state, &[String::new()]).by_name), added);
    assert_eq!(state.alarms.len(), 2);
}

#[test]
fn snapshots_of_earlier_releases_are_still_restored() {
    let dir = tempfile::tempdir().unwrap();
    let (file, state) = (dir.path().join("old"), state());
    fs::write(&file, frames(&state)).unwrap();
    let found = summary(&file).unwrap();
    assert_eq!((found.hash, found.revision, found.cluster_id), (state.hash(), 2_001, Some(7)));
    let to = Restore { data_dir: dir.path().join("data"), bump_revision: 10, ..Restore::default() };
    let done = restore(&file, &to).unwrap();
    assert_eq!((done.hash, done.revision, done.total_keys), (found.hash, 2_011, 900));
    assert!(matches!(restore(&file, &to), Err(SnapshotError::Taken(_))));
}

#[test]
fn what_an_earlier_store_saved_is_restored_whole() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("old"), dir.path().join("data"));
    fs::write(&file, EARLIER).unwrap();
    let found = summary(&file).unwrap();
    assert_eq!((found.hash, found.revision, found.total_keys), (0xb853_b76e, 15, 6));
    restore(&file, &Restore { data_dir: data.clone(), ..Restore::default() }).unwrap();
    let (state, _) = Source::open(&file, Checksum::Needed).unwrap().state(&file).unwrap();
    assert_eq!((state.store.compacted(), state.leases.count(), state.auth.is_enabled()), (8, 1, true));
    assert!(data.join("checkpoints").read_dir().unwrap().count() > 0);
}

/// The database in the data directory of an etcd that is stopped has no checksum behind it.
#[test]
fn a_database_without_its_checksum_is_taken_when_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    let (whole, bare) = (dir.path().join("whole"), dir.path().join("db"));
    let state = state();
    let bytes = etcd_file::written(&state);
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    fs::write(&whole, [&bytes, digest.as_ref()].concat()).unwrap();
    fs::write(&bare, &bytes).unwrap();
    assert_eq!(summary(&whole).unwrap(), summary(&bare).unwrap());
    let mut to = Restore { data_dir: dir.path().join("data"), ..Restore::default() };
    let refused = restore(&bare, &to).unwrap_err().to_string();
    assert!(refused.contains("/db is not a snapshot") && refused.contains("--skip-hash-check"), "{refused}");
    to.skip_hash_check = true;
    assert_eq!(restore(&bare, &to).unwrap().revision, 2_001);

    let mut flipped = fs::read(&whole).unwrap();
    flipped[20_000] ^= 1;
    fs::write(&whole, &flipped).unwrap();
    assert!(summary(&whole).unwrap_err().to_string().contains("the sha256 at its end is not that of its content"));
}

#[test]
fn what_etcd_saved_is_restored_whole() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("theirs"), dir.path().join("data"));
    fs::write(&file, ETCD).unwrap();
    let found = summary(&file).unwrap();
    // As `etcdutl snapshot status` has it.
    let known = Summary { hash: 1_016_592_583, revision: 64, total_keys: 8, total_bytes: 53_248, cluster_id: None };
    assert_eq!(found, known);
    let done = restore(&file, &Restore { data_dir: data, ..Restore::default() }).unwrap();
    assert_eq!(Summary { cluster_id: None, ..done }, known);
    let (state, _) = Source::open(&file, Checksum::Needed).unwrap().state(&file).unwrap();
    assert_eq!((state.store.compacted(), state.store.key_count(), state.leases.count()), (20, 8, 1));
    let big = state.store.get(b"big", 64).unwrap();
    assert_eq!((big.value.len(), big.created, big.version), (20_000, 64, 1));
    let before = state.store.get(b"k/3", 62).unwrap();
    assert_eq!((before.value, before.version), (&b"v59"[..], 9));
    assert!(state.store.get(b"k/3", 63).is_none());
    assert_eq!(state.auth.etcd_users().next().unwrap().name, "root");
}

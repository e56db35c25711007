//! Snapshots of a store at work.

use std::{fs, time::Instant};

use bytes::Bytes;
use tokio::sync::mpsc::{self, Receiver};

use super::{Duration, Failure, FaultyFiles, Request, Running, SEGMENT, compact, delete, put};
use crate::{
    core::members::{Action, Member, MemberChange},
    snapshot::summary,
};

type Part = Result<(Bytes, u64), Failure>;

const KEYS: u64 = 3_000;

fn filled() -> Running {
    let store = Running::start(&FaultyFiles::new(1)).unwrap();
    (0..KEYS).for_each(|number| store.put(&format!("k{number:05}"), &[1; 300]).unwrap());
    store
}

/// With room for two parts, so that it cannot be far ahead of its client.
fn asked(store: &Running) -> Receiver<Part> {
    let (sender, parts) = mpsc::channel(2);
    store.shared_core.snapshot(sender);
    parts
}

/// What is written, deleted and compacted meanwhile is not in it.
#[test]
fn a_snapshot_is_of_one_revision_while_writes_go_on() {
    let store = filled();
    let mut parts = asked(&store);
    let first = parts.blocking_recv().unwrap().unwrap();
    store.put("later", b"v").unwrap();
    (0..KEYS).step_by(2).for_each(|number| drop(store.ask(delete(&format!("k{number:05}"))).unwrap()));
    store.ask(compact(4_000)).unwrap();
    let (mut bytes, mut left) = (first.0.to_vec(), first.1);
    while let Some(part) = parts.blocking_recv() {
        let (part, still) = part.unwrap();
        assert!(still + part.len() as u64 == left || part.len() == 32, "{still} of {left}");
        bytes.extend(part);
        left = still;
    }
    assert_eq!((left, bytes.len() % 512), (0, 32));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("saved");
    fs::write(&file, &bytes).unwrap();
    let found = summary(&file).unwrap();
    assert_eq!((found.revision, found.total_keys), (KEYS as i64 + 1, KEYS));

    // Then what was compacted is freed.
    let began = Instant::now();
    while !store.shared_core.lock().core.state().store.is_swept() {
        assert!(began.elapsed() < Duration::from_secs(20));
        std::thread::sleep(Duration::from_millis(5));
    }
    store.stop().unwrap();
}

#[test]
fn a_client_that_does_not_read_holds_no_stop_up_and_one_that_leaves_no_other() {
    let store = filled();
    let mut gone = asked(&store);
    assert!(gone.blocking_recv().unwrap().is_ok());
    let mut next = asked(&store);
    drop(gone);
    assert!(next.blocking_recv().unwrap().is_ok());
    let began = Instant::now();
    store.stop().unwrap();
    assert!(began.elapsed() < Duration::from_secs(5));
    // What came is not the whole, and ends without the checksum.
    let mut rest = std::iter::from_fn(|| next.blocking_recv());
    assert!(rest.all(|part| part.map_or(true, |(part, left)| left > 0 && part.len() > 32)));
}

/// Regression: only the driver began them, and it waited for room.
#[test]
fn a_member_that_waits_for_room_gives_snapshots() {
    let fake = FaultyFiles::new(1);
    let store = Running::start(&fake).unwrap();
    store.shared_core.lock().core.set_listeners(Vec::new(), true);
    let member =
        Member { id: 2, peer_urls: vec!["http://192.0.2.2:2380".to_owned()], is_learner: true, ..Member::default() };
    let change = MemberChange { action: Action::Add.into(), member, ..MemberChange::default() };
    store.ask(Request::ChangeMembers(Box::new(change))).unwrap();
    fake.leave_room(0);
    let _waiting = store.send(put("burst", &vec![1; 2 * SEGMENT as usize], 0));
    let wait_until = |is_so: &mut dyn FnMut() -> bool| {
        let began = Instant::now();
        while !is_so() {
            assert!(began.elapsed() < Duration::from_secs(20));
            std::thread::sleep(Duration::from_millis(5));
        }
    };
    wait_until(&mut || store.shared_core.lock().core.lacks_room());
    let mut parts = asked(&store);
    wait_until(&mut || parts.try_recv().is_ok_and(|part| part.is_ok()));
    drop(parts);
    assert!(store.stop().is_err(), "the write never had room");
}

//! The core against a store made of plain vectors, step by step.

use super::*;
use crate::{Header, KeyEvent, Operation, WatchBatch};

const CLUSTER: u64 = 7;

const SOON: Duration = Duration::from_millis(1);

fn kv(key: &str, value: &str, mod_revision: Revision) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        create_revision: mod_revision,
        mod_revision,
        version: 1,
        lease: None,
    }
}

fn found(revision: Revision, kvs: &[KeyValue]) -> Result<RangeResult, Error> {
    Ok(RangeResult {
        header: Header { cluster_id: CLUSTER, revision },
        kvs: kvs.to_vec(),
        more: false,
        count: kvs.len(),
    })
}

fn counted(count: usize) -> Result<RangeResult, Error> {
    found(11, &[kv("p/a", "1", 5)]).map(|first| RangeResult { count, ..first })
}

fn batch(events: &[KeyEvent]) -> Result<WatchBatch, Error> {
    Ok(WatchBatch { header: Header { cluster_id: CLUSTER, revision: 0 }, events: events.to_vec() })
}

fn failed(cause: Cause) -> Error {
    Error::new(Operation::Watch, b"p/", cause)
}

fn ended() -> Error {
    failed(Cause::WatchEnded("closed".into()))
}

/// All effects that are due, one line each.
fn drain(core: &mut ListWatch) -> Vec<String> {
    let text = |b: &Bytes| String::from_utf8_lossy(b).replace('\0', "\\0");
    let event = |e: &Event| match e {
        Event::Created(kv) => format!("+{}@{}", text(&kv.key), kv.mod_revision),
        Event::Modified(kv) => format!("~{}@{}", text(&kv.key), kv.mod_revision),
        Event::Deleted { key, revision } => format!("-{}@{revision}", text(key)),
        Event::ListDone => "done".to_owned(),
        Event::StoreUnknown => "unknown".to_owned(),
        Event::Relisted { unproven } => format!("relisted({unproven})"),
    };
    std::iter::from_fn(|| core.poll_effect())
        .map(|effect| match effect {
            Effect::Prove(range) => format!("prove {}@{}", text(&range.key), range.revision),
            Effect::List(range) => format!("list {}@{}", text(&range.key), range.revision),
            Effect::Watch { from, .. } => format!("watch {from}"),
            Effect::Emit(events) => {
                let mut lines: Vec<String> = events.iter().map(event).collect();
                // Absent keys come out of a hash map.
                lines.sort_by_key(|l| (l.starts_with("done") || l.starts_with("relisted"), l.clone()));
                lines.join(" ")
            }
        })
        .collect()
}

/// A core that has listed a@5 and b@6 at revision 10, and watches.
fn watching(now: Instant) -> ListWatch {
    let mut core = ListWatch::new("p/");
    assert_eq!(drain(&mut core), ["list p/@0"]);
    core.handle_page(now, SOON, found(10, &[kv("p/a", "1", 5), kv("p/b", "2", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["+p/a@5 +p/b@6 done", "watch 11"]);
    core
}

/// Ends the watch and lets the delay pass.
fn interrupted(core: &mut ListWatch, now: Instant, error: Error) {
    core.handle_batch(now, Err(error), 0.0);
    assert!(drain(core).is_empty());
    core.handle_timeout(core.poll_timeout().unwrap());
}

#[test]
fn a_list_is_followed_by_a_watch_from_the_next_revision() {
    let now = Instant::now();
    let mut core = watching(now);
    core.handle_batch(
        now,
        batch(&[
            KeyEvent::Put(kv("p/c", "3", 11)),
            KeyEvent::Put(kv("p/a", "4", 11)),
            KeyEvent::Delete { key: "p/b".into(), revision: 12 },
            KeyEvent::Delete { key: "p/never".into(), revision: 12 },
        ]),
        0.0,
    );
    assert_eq!(drain(&mut core), ["+p/c@11 -p/b@12 ~p/a@11"]);
}

/// Who may read one key alone is refused everything when it asks for those that begin with it.
#[test]
fn one_key_is_asked_for_alone() {
    let mut core = ListWatch::key("p/a");
    let Some(Effect::List(range)) = core.poll_effect() else { panic!("a list comes first") };
    assert_eq!(range.end, None);
    core.handle_page(Instant::now(), SOON, found(10, &[kv("p/a", "1", 5)]), 0.0);
    assert!(matches!(core.poll_effect(), Some(Effect::Emit(_))));
    assert_eq!(core.poll_effect(), Some(Effect::Watch { range: Range::key("p/a"), from: 11 }));
}

#[test]
fn pages_are_pinned_and_start_after_the_last_key() {
    let now = Instant::now();
    let mut core = ListWatch::new("p/");
    drain(&mut core);
    let mut page = found(10, &[kv("p/a", "1", 5)]).unwrap();
    page.more = true;
    core.handle_page(now, SOON, Ok(page), 0.0);
    assert_eq!(drain(&mut core), ["+p/a@5", "list p/a\\0@10"]);
    // Meanwhile the store went on; the page is still that of revision 10.
    core.handle_page(now, SOON, found(12, &[kv("p/b", "1", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["+p/b@6 done", "watch 11"]);
}

#[test]
fn a_page_too_large_to_decode_is_asked_for_in_halves() {
    let now = Instant::now();
    let mut core = ListWatch::new("p/");
    let limit = |core: &mut ListWatch| match core.poll_effect() {
        Some(Effect::List(range)) => range.limit,
        other => panic!("{other:?}"),
    };
    assert_eq!(limit(&mut core), 256);
    core.handle_page(now, SOON, Err(failed(Cause::TooLarge("x".into()))), 0.0);
    assert_eq!(limit(&mut core), 128);
}

#[test]
fn a_list_that_breaks_off_does_not_hide_a_key_that_went_meanwhile() {
    let now = Instant::now();
    let mut core = watching(now);
    interrupted(&mut core, now, failed(Cause::Compacted(20)));
    assert_eq!(drain(&mut core), ["prove p/b@0"]);
    core.handle_proof(now, found(30, &[kv("p/b", "2", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["list p/@0"]);
    let mut page = found(30, &[kv("p/a", "1", 5)]).unwrap();
    page.more = true;
    core.handle_page(now, SOON, Ok(page), 0.0);
    assert_eq!(drain(&mut core), ["list p/a\\0@30"]);
    core.handle_page(now, SOON, Err(failed(Cause::Compacted(31))), 0.0);
    core.handle_timeout(core.poll_timeout().unwrap());
    drain(&mut core);
    core.handle_proof(now, found(32, &[kv("p/b", "2", 6)]), 0.0);
    drain(&mut core);
    core.handle_page(now, SOON, found(32, &[kv("p/b", "2", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["-p/a@32 relisted(0)", "watch 33"]);
}

/// A core that has told p/a@5 of a list at revision 10, and whose next page did not come in time.
fn broken_off(now: Instant, limits: [u32; 2]) -> ListWatch {
    let mut core = ListWatch::new("p/");
    drain(&mut core);
    let mut page = found(10, &[kv("p/a", "1", 5)]).unwrap();
    page.more = true;
    core.handle_page(now, SOON, Ok(page), 0.0);
    core.poll_effect();
    let limit = |core: &mut ListWatch| match core.poll_effect() {
        Some(Effect::List(range)) => (range.key, range.revision, range.limit),
        other => panic!("{other:?}"),
    };
    assert_eq!(limit(&mut core), ("p/a\0".into(), 10, limits[0]));
    core.handle_page(now, SOON, Err(failed(Cause::Timeout(Duration::from_secs(10)))), 0.0);
    core.handle_timeout(core.poll_timeout().unwrap());
    assert_eq!(limit(&mut core), ("p/a".into(), 10, limits[1]), "half of it, and the key that proves the store");
    core
}

/// Over a thin link no list ever came to its end, because each began anew after ten seconds.
#[test]
fn a_list_goes_on_where_it_stood_when_a_page_did_not_come() {
    let now = Instant::now();
    let mut core = broken_off(now, [585, 293]);
    core.handle_page(now, SOON, found(14, &[kv("p/a", "1", 5), kv("p/b", "1", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["+p/b@6 done", "watch 11"], "what came after revision 10 the watch tells");
    // Its revision may be gone meanwhile.
    let mut core = broken_off(now, [585, 293]);
    core.handle_page(now, SOON, Err(failed(Cause::Compacted(12))), 0.0);
    core.handle_timeout(core.poll_timeout().unwrap());
    assert_eq!(drain(&mut core), ["list p/@0"]);
    core.handle_page(now, SOON, found(14, &[kv("p/b", "1", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["+p/b@6 -p/a@14 done", "watch 15"]);
}

#[test]
fn pages_of_two_stores_make_no_list() {
    let now = Instant::now();
    let mut foreign = found(10, &[kv("p/a", "1", 5)]).unwrap();
    foreign.header.cluster_id = 8;
    for other in [Ok(foreign), found(20, &[kv("p/a", "1", 4)]), found(20, &[kv("p/a", "2", 5)]), found(20, &[])] {
        let mut core = broken_off(now, [585, 293]);
        core.handle_page(now, SOON, other, 0.0);
        core.handle_timeout(core.poll_timeout().unwrap());
        assert_eq!(drain(&mut core), ["list p/@0"]);
    }
    // A store that was known before deletes nothing.
    let mut core = watching(now);
    interrupted(&mut core, now, failed(Cause::Compacted(20)));
    drain(&mut core);
    core.handle_proof(now, found(30, &[kv("p/b", "2", 6)]), 0.0);
    drain(&mut core);
    let mut page = found(30, &[kv("p/a", "1", 5)]).unwrap();
    page.more = true;
    core.handle_page(now, SOON, Ok(page), 0.0);
    core.handle_page(now, SOON, Err(failed(Cause::Unavailable("cut".into()))), 0.0);
    drain(&mut core);
    core.handle_timeout(core.poll_timeout().unwrap());
    assert_eq!(drain(&mut core), ["list p/a@30"]);
    core.handle_page(now, SOON, found(40, &[kv("p/a", "other", 35)]), 0.0);
    assert_eq!(drain(&mut core), ["unknown", "list p/@0"]);
}

#[test]
fn a_watch_goes_on_where_it_ended_if_the_store_proves_itself() {
    let now = Instant::now();
    let mut core = watching(now);
    interrupted(&mut core, now, ended());
    assert_eq!(drain(&mut core), ["prove p/b@0"]);
    core.handle_proof(now, found(11, &[kv("p/b", "2", 6)]), 0.0);
    assert_eq!(drain(&mut core), ["prove p/@10"]);
    core.handle_proof(now, counted(2), 0.0);
    assert_eq!(drain(&mut core), ["watch 7"]);
    let repeated = KeyEvent::Delete { key: "p/gone".into(), revision: 8 };
    core.handle_batch(now, batch(&[repeated, KeyEvent::Put(kv("p/c", "3", 11))]), 0.0);
    assert_eq!(drain(&mut core), ["+p/c@11"]);
    // Nothing is known beyond this put, so it is the whole proof.
    interrupted(&mut core, now, ended());
    assert_eq!(drain(&mut core), ["prove p/c@0"]);
    core.handle_proof(now, found(20, &[kv("p/c", "3", 11)]), 0.0);
    assert_eq!(drain(&mut core), ["watch 12"]);
}

/// Regression: the store had passed our revision again, and the watch resumed behind what was written up to there.
#[test]
fn a_store_that_went_another_way_after_the_newest_put_is_listed() {
    let now = Instant::now();
    let counting = || {
        let mut core = watching(now);
        interrupted(&mut core, now, ended());
        core.handle_proof(now, found(40, &[kv("p/b", "2", 6)]), 0.0);
        drain(&mut core);
        core
    };
    for count in [counted(1), counted(3), Err(failed(Cause::Compacted(30)))] {
        let mut core = counting();
        core.handle_proof(now, count, 0.0);
        assert_eq!(drain(&mut core), ["list p/@0"]);
    }
    for missed in [KeyEvent::Put(kv("p/a", "other", 9)), KeyEvent::Delete { key: "p/a".into(), revision: 9 }] {
        let mut core = counting();
        core.handle_proof(now, counted(2), 0.0);
        core.handle_batch(now, batch(&[missed]), 0.0);
        core.handle_timeout(core.poll_timeout().unwrap());
        core.handle_proof(now, found(40, &[kv("p/b", "2", 6)]), 0.0);
        assert_eq!(drain(&mut core), ["watch 7", "prove p/b@0", "list p/@0"]);
    }
}

#[test]
fn what_was_overwritten_is_proven_at_its_own_revision() {
    let now = Instant::now();
    let mut core = watching(now);
    interrupted(&mut core, now, ended());
    drain(&mut core);
    core.handle_proof(now, found(11, &[kv("p/b", "other", 11)]), 0.0);
    assert_eq!(drain(&mut core), ["prove p/b@6"]);
    core.handle_proof(now, found(11, &[kv("p/b", "2", 6)]), 0.0);
    core.handle_proof(now, counted(2), 0.0);
    assert_eq!(drain(&mut core), ["prove p/@10", "watch 7"]);
}

#[test]
fn compaction_leads_to_a_relist_with_a_diff() {
    let now = Instant::now();
    let mut core = watching(now);
    interrupted(&mut core, now, failed(Cause::Compacted(20)));
    drain(&mut core);
    core.handle_proof(now, found(30, &[kv("p/b", "2", 6)]), 0.0);
    drain(&mut core);
    core.handle_page(now, SOON, found(30, &[kv("p/b", "2", 6), kv("p/c", "3", 29)]), 0.0);
    assert_eq!(drain(&mut core), ["+p/c@29 -p/a@30 relisted(0)", "watch 31"]);
}

/// Every way in which a store fails to prove itself: nothing may be deleted.
#[test]
fn an_unknown_store_deletes_nothing() {
    type Answers = Vec<Result<RangeResult, Error>>;
    fn check(what: &str, answers: Answers) {
        let now = Instant::now();
        let mut core = watching(now);
        interrupted(&mut core, now, ended());
        for answer in answers {
            assert!(drain(&mut core).last().unwrap().starts_with("prove"), "{what}");
            core.handle_proof(now, answer, 0.0);
        }
        assert_eq!(drain(&mut core), ["unknown", "list p/@0"], "{what}");
        core.handle_page(now, SOON, found(3, &[kv("p/b", "2", 2)]), 0.0);
        assert_eq!(drain(&mut core), ["~p/b@2 relisted(1)", "watch 4"], "{what}");
        // It stays so through a relist of the new store, and goes when the reader accepts it.
        interrupted(&mut core, now, failed(Cause::Compacted(5)));
        drain(&mut core);
        core.handle_proof(now, found(9, &[kv("p/b", "2", 2)]), 0.0);
        drain(&mut core);
        core.handle_page(now, SOON, found(9, &[kv("p/b", "2", 2)]), 0.0);
        assert_eq!(drain(&mut core), ["relisted(1)", "watch 10"], "{what}");
        core.handle_accept_absence();
        assert_eq!(drain(&mut core), ["-p/a@9"], "{what}");
    }
    let mut foreign = found(11, &[kv("p/b", "2", 6)]).unwrap();
    foreign.header.cluster_id = 8;
    check("another cluster id", vec![Ok(foreign)]);
    check("a revision below ours", vec![found(9, &[kv("p/b", "2", 6)])]);
    check("the put is gone", vec![found(11, &[]), found(11, &[])]);
    check("other bytes", vec![found(11, &[kv("p/b", "x", 6)]), found(11, &[kv("p/b", "x", 6)])]);
    check("compacted away", vec![found(11, &[]), Err(failed(Cause::Compacted(8)))]);
}

/// Otherwise every agent would have to list again and again to find that out.
#[test]
fn the_watch_reports_when_the_last_missing_key_is_back() {
    let now = Instant::now();
    let mut core = watching(now);
    interrupted(&mut core, now, ended());
    drain(&mut core);
    core.handle_proof(now, found(1, &[]), 0.0);
    drain(&mut core);
    core.handle_page(now, SOON, found(1, &[]), 0.0);
    assert_eq!(drain(&mut core), ["relisted(2)", "watch 2"]);
    let mut put = |key, revision| {
        core.handle_batch(now, batch(&[KeyEvent::Put(kv(key, "1", revision))]), 0.0);
        drain(&mut core)
    };
    assert_eq!(put("p/a", 2), ["~p/a@2"]);
    assert_eq!(put("p/b", 3), ["~p/b@3", "relisted(0)"]);
    assert_eq!(put("p/b", 4), ["~p/b@4"]);
}

#[test]
fn an_unavailable_store_is_asked_again_and_changes_nothing() {
    let now = Instant::now();
    let mut core = watching(now);
    interrupted(&mut core, now, ended());
    for _ in 0..20 {
        assert_eq!(drain(&mut core), ["prove p/b@0"]);
        core.handle_proof(now, Err(failed(Cause::Unavailable("down".into()))), 1.0);
        let delay = core.poll_timeout().unwrap() - now;
        assert!(delay <= Duration::from_secs(60));
        core.handle_timeout(now + delay);
    }
}

#[test]
fn a_store_that_counts_backwards_is_asked_for_proof() {
    let now = Instant::now();
    let mut core = watching(now);
    core.handle_batch(now, batch(&[KeyEvent::Delete { key: "p/a".into(), revision: 4 }]), 0.0);
    assert!(drain(&mut core).is_empty(), "no delete without an increasing revision");
    core.handle_timeout(core.poll_timeout().unwrap());
    assert_eq!(drain(&mut core), ["prove p/b@0"]);
}

#[test]
fn a_key_costs_little_memory() {
    assert_eq!(size_of::<(Box<[u8]>, i64)>(), 24);
}

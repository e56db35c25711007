//! What a watch may rely on: order, no gap, no repeat, a way to resume, and a clear end when history is gone.

use std::time::Duration;

use super::{Caller, Machine, StreamId, StreamRequest, pb};

fn machine() -> Machine {
    let mut machine = Machine::new();
    machine.stream(1, StreamRequest::Open);
    machine
}

#[test]
fn a_watch_is_told_of_what_comes_and_from_the_past() {
    let mut machine = machine();
    let first = machine.put("a/1", "x");
    machine.watch(1, "a/", 0);
    machine.watch(1, "a/", first);
    machine.put("b/1", "x");
    machine.put("a/2", "x");
    machine.delete("a/1");
    assert_eq!(
        machine.sent(),
        ["0: created", "1: created", "1: +a/1@2", "0: +a/2@4", "1: +a/2@4", "0: -a/1@5", "1: -a/1@5"]
            .map(str::to_owned)
            .to_vec(),
    );
}

#[test]
fn a_full_stream_is_told_nothing_and_then_everything_once() {
    let mut machine = machine();
    machine.watch(1, "a/", 0);
    machine.put("a/1", "x");
    machine.stream(1, StreamRequest::Full);
    machine.put("a/2", "x");
    machine.put("a/3", "x");
    assert_eq!(machine.sent(), ["0: created", "0: +a/1@2"]);
    machine.stream(1, StreamRequest::Ready);
    machine.put("a/4", "x");
    assert_eq!(machine.sent(), ["0: +a/2@3 +a/3@4", "0: +a/4@5"]);
}

#[test]
fn a_watch_that_compaction_overtakes_is_cancelled_not_skipped() {
    let mut machine = machine();
    machine.watch(1, "a/", 0);
    machine.stream(1, StreamRequest::Full);
    machine.put("a/1", "x");
    machine.put("a/1", "y");
    machine.put("a/1", "z");
    machine.compact(4);
    machine.stream(1, StreamRequest::Ready);
    assert_eq!(machine.sent(), ["0: created", "0: cancelled, compacted 4"]);
    // A cancelled watch gets no more events.
    machine.put("a/2", "x");
    assert_eq!(machine.sent(), [""; 0]);
}

#[test]
fn a_watch_may_begin_at_the_compact_revision_also_when_it_deleted() {
    let mut machine = machine();
    machine.put("a/1", "x");
    machine.delete("a/1");
    machine.compact(3);
    machine.watch(1, "a/", 3);
    machine.watch(1, "a/", 2);
    assert_eq!(machine.sent(), ["0: created", "0: -a/1@3", "1: created", "1: cancelled, compacted 3"]);
}

#[test]
fn a_watch_of_the_future_waits() {
    let mut machine = machine();
    machine.watch(1, "a/", 4);
    machine.put("a/1", "x");
    machine.put("a/2", "x");
    machine.put("a/3", "x");
    assert_eq!(machine.sent(), ["0: created", "0: +a/3@4"]);
}

#[test]
fn progress_comes_after_everything_that_it_covers() {
    let mut machine = machine();
    machine.watch(1, "a/", 0);
    machine.stream(1, StreamRequest::Full);
    machine.put("a/1", "x");
    machine.stream(1, StreamRequest::Progress);
    assert_eq!(machine.sent(), ["0: created"]);
    machine.stream(1, StreamRequest::Ready);
    assert_eq!(machine.sent(), ["0: +a/1@2", "-1: "]);
}

#[test]
fn a_long_history_is_told_in_parts_without_a_gap() {
    let mut machine = machine();
    for number in 0..5_000 {
        machine.put(&format!("a/{}", number % 7), "x");
    }
    machine.watch(1, "a/", 2);
    let sent = machine.sent();
    assert!(sent.len() > 3, "in parts");
    let revisions: Vec<i64> = sent[1..]
        .iter()
        .flat_map(|message| message.split(' ').skip(1))
        .map(|event| event.split('@').nth(1).unwrap().parse().unwrap())
        .collect();
    assert_eq!(revisions, (2..=5_001).collect::<Vec<i64>>());
}

/// A machine with one watch on stream 1 and a hundred on stream 2, which have just had an event.
fn paused_group() -> Machine {
    let mut machine = machine();
    machine.stream(2, StreamRequest::Open);
    machine.watch(1, "a/", 0);
    (0..100).for_each(|_| machine.watch(2, "a/", 0));
    machine.put("a/1", "x");
    assert_eq!(machine.sent().iter().filter(|message| message.ends_with("+a/1@2")).count(), 101, "the first at once");
    machine
}

fn sent_to_first(machine: &mut Machine) -> Vec<String> {
    machine.outgoing.retain(|sent| sent.stream.0 == 1);
    machine.sent()
}

#[test]
fn many_equal_watches_get_the_events_of_a_pause_in_one_message() {
    let mut machine = paused_group();
    machine.watch(1, "b/", 0);
    for key in ["a/2", "b/1", "a/3"] {
        machine.put(key, "x");
    }
    assert_eq!(machine.sent(), ["1: created", "1: +b/1@4"], "other watches do not wait");
    assert_eq!(machine.core.next_publish(), Some(machine.now + Duration::from_micros(25_250)));
    machine.pass(Duration::from_millis(26));
    assert_eq!(machine.sent().iter().filter(|message| message.ends_with(": +a/2@3 +a/3@5")).count(), 101);
    assert_eq!(machine.core.next_publish(), None);
}

#[test]
fn a_watch_that_begins_in_a_pause_gets_each_of_its_events_once() {
    let mut machine = paused_group();
    machine.put("a/2", "x");
    machine.watch(1, "a/", 0);
    machine.watch(1, "a/", 2);
    machine.put("a/3", "x");
    machine.pass(Duration::from_millis(26));
    assert_eq!(
        sent_to_first(&mut machine),
        ["1: created", "2: created", "2: +a/1@2 +a/2@3", "0: +a/2@3 +a/3@4", "1: +a/3@4", "2: +a/3@4"]
    );
}

#[test]
fn neither_progress_nor_a_full_stream_skips_the_events_of_a_pause() {
    let mut machine = paused_group();
    machine.put("a/2", "x");
    machine.stream(1, StreamRequest::Progress);
    machine.put("a/3", "x");
    machine.stream(1, StreamRequest::Full);
    machine.put("a/4", "x");
    machine.stream(1, StreamRequest::Ready);
    machine.put("a/5", "x");
    machine.pass(Duration::from_millis(26));
    assert_eq!(sent_to_first(&mut machine), ["0: +a/2@3", "-1: ", "0: +a/3@4", "0: +a/4@5", "0: +a/5@6"]);
}

/// Starts watches of these prefixes at once. Returns the iterations until all have caught up.
fn resume(machine: &mut Machine, prefixes: impl Iterator<Item = String>, start_revision: i64) -> usize {
    for prefix in prefixes {
        let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
        let create = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        machine.core.handle_stream(machine.now, StreamId(1), StreamRequest::Create(create, Caller::Anonymous));
    }
    let turns = std::iter::from_fn(|| machine.core.run_background_work().then_some(())).count();
    machine.settle();
    turns
}

fn put_others(machine: &mut Machine, count: usize) {
    for _ in 0..count {
        machine.put("z/1", "x");
    }
}

/// All agents resume their watches of quiet prefixes at once, each from the last event of that prefix.
#[test]
fn watches_that_resume_together_search_the_history_once() {
    let mut machine = machine();
    let first = (0..200).fold(0, |_, number| machine.put(&format!("a/{number}"), "x"));
    put_others(&mut machine, 5_000);
    let last = machine.put("a/2", "x");
    let turns = resume(&mut machine, (0..200).map(|_| "a".to_owned()), first + 1);
    assert!(turns < 5, "{turns} turns");
    assert_eq!(machine.sent().iter().filter(|message| message.ends_with(&format!(": +a/2@{last}"))).count(), 200);

    // Also those that come late, after others have found a later stretch without events.
    put_others(&mut machine, 3_000);
    resume(&mut machine, ["a".to_owned()].into_iter(), first + 1);
    let turns = resume(&mut machine, (0..50).map(|_| "a".to_owned()), first + 1);
    assert!(turns < 15, "{turns} turns");
}

/// Each agent watches its own registration, which it wrote when it started.
#[test]
fn a_watch_of_few_keys_does_not_search_the_history() {
    let mut machine = machine();
    let first = (0..200).fold(0, |_, number| machine.put(&format!("n{number}/1"), "x"));
    put_others(&mut machine, 2_500);
    let (put, deleted) = (machine.put("n7/2", "x"), machine.delete("n8/1"));
    put_others(&mut machine, 2_500);
    let turns = resume(&mut machine, (0..200).map(|number| format!("n{number}")), first + 1);
    assert!(turns < 3 && deleted == 1, "{turns} turns");
    let later = machine.put("n9/1", "x");
    let expected = [format!("7: +n7/2@{put}"), format!("8: -n8/1@{}", put + 1), format!("9: +n9/1@{later}")];
    assert_eq!(machine.sent()[200..], expected);
}

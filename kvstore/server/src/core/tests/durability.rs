//! A checkpoint and the log behind it are the state: at any point, under load, whatever compaction does meanwhile.

use proptest::prelude::*;
use raft::eraftpb::HardState;

use super::{Machine, load};
use crate::core::checkpoint::Checkpointer;

#[derive(Debug, Clone)]
enum Step {
    Put(u8, u8),
    Delete(u8),
    Lease(u8),
    Compact(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..40u8, any::<u8>()).prop_map(|(key, value)| Step::Put(key, value)),
        3 => (0..40u8).prop_map(Step::Delete),
        1 => any::<u8>().prop_map(Step::Lease),
        1 => any::<u8>().prop_map(Step::Compact),
    ]
}

fn run(machine: &mut Machine, step: &Step) {
    match step {
        Step::Put(key, value) => {
            let lease = i64::from(*value % 4);
            let lease = if machine.core.state().leases.has(lease) { lease } else { 0 };
            machine.put_leased(&format!("k{key}"), &"v".repeat(usize::from(*value)), lease);
        }
        Step::Delete(key) => {
            machine.delete(&format!("k{key}"));
        }
        Step::Lease(id) => {
            let id = i64::from(id % 4).max(1);
            if !machine.core.state().leases.has(id) {
                machine.grant(id, 1_000);
            }
        }
        Step::Compact(back) => {
            let revision = machine.core.state().store.revision() - i64::from(back % 8);
            if revision > machine.core.state().store.compacted() {
                machine.compact(revision);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// The hash of (checkpoint + log) is that of the state that went on living.
    #[test]
    fn a_checkpoint_and_its_log_are_the_state(
        before in prop::collection::vec(step(), 0..60),
        during in prop::collection::vec(step(), 0..20),
        after in prop::collection::vec(step(), 0..40),
    ) {
        let mut machine = Machine::new();
        before.iter().for_each(|step| run(&mut machine, step));
        let (index, term) = machine.core.begin_checkpoint();
        let mut frames = Vec::new();
        // Writes and compactions go on between the frames.
        let mut during = during.iter();
        loop {
            if let Some(Step::Put(..) | Step::Delete(_) | Step::Lease(_)) = during.as_slice().first() {
                let step = during.next().unwrap();
                run(&mut machine, step);
            } else {
                during.next();
            }
            match machine.core.next_frame() {
                Some(frame) => frames.push(frame),
                None => break,
            }
        }
        after.iter().for_each(|step| run(&mut machine, step));

        let state = load(machine.now, frames);
        prop_assert_eq!((state.applied, state.applied_term), (index, term));
        let behind = machine.log.iter().filter(|entry| entry.index > index).cloned().collect();
        let again = Machine::with(state, machine.hard_state.clone(), behind);
        let (one, other) = (machine.core.state(), again.core.state());
        prop_assert_eq!(one.store.revision(), other.store.revision());
        prop_assert_eq!(one.store.compacted(), other.store.compacted());
        prop_assert_eq!(one.hash(), other.hash());
        prop_assert_eq!(one.leases.rows().collect::<Vec<_>>(), other.leases.rows().collect::<Vec<_>>());
        for (id, _) in one.leases.rows() {
            let keys = |state: &crate::core::state::State| {
                let mut names: Vec<Vec<u8>> = state.leases.keys(id).map(|key| state.store.name(key).to_vec()).collect();
                names.sort();
                names
            };
            prop_assert_eq!(keys(one), keys(other));
        }
    }
}

/// Regression: all versions of a key were copied into one frame, and one of over 1 GiB reached no new member.
#[test]
fn a_long_history_is_spread_over_frames_and_comes_back_whole() {
    let mut machine = Machine::new();
    machine.grant(9, 100);
    machine.put("a", "before");
    for round in 0..40 {
        machine.put_leased("long", &format!("{round:02}").repeat(30_000), if round < 30 { 9 } else { 0 });
    }
    machine.put_leased("z", "after", 9);
    let hash = machine.core.state.hash();
    let mut checkpointer = Checkpointer::new(&machine.core.state).with_whole_keys_up_to(1 << 20);
    let mut frames = Vec::new();
    while let Some(frame) = checkpointer.next(&machine.core.state) {
        assert!(frame.len() < 400_000, "a frame of {} bytes", frame.len());
        frames.push(frame);
        machine.put("long", "too late");
    }

    let mut loaded = Machine::with(load(machine.now, frames), HardState::default(), Vec::new());
    assert_eq!(loaded.core.state.hash(), hash);
    loaded.pass(std::time::Duration::from_secs(101));
    assert_eq!(loaded.keys(), ["a", "long"], "only the last version says which lease a key has");
    loaded.compact(loaded.core.state.store.revision());
    assert!(loaded.core.state.store.size() < 100_000, "all parts are freed");
}

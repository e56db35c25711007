//! Leases end through the log, and only when nobody could have kept them alive.

use std::time::Duration;

use super::{Machine, load};
use crate::core::{LeaseCall, Request, state::State};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_lease_takes_its_keys_along_when_its_time_is_over() {
    let mut machine = Machine::new();
    machine.grant(1, 5);
    machine.put_leased("held", "x", 1);
    machine.put("free", "x");
    machine.pass(4 * SECOND);
    assert_eq!(machine.keys(), ["free", "held"]);
    machine.pass(SECOND);
    assert_eq!(machine.keys(), ["free"]);
}

#[test]
fn a_key_that_moved_to_another_lease_stays() {
    let mut machine = Machine::new();
    machine.grant(1, 5);
    machine.grant(2, 50);
    machine.put_leased("moved", "x", 1);
    machine.put_leased("moved", "x", 2);
    machine.pass(10 * SECOND);
    assert_eq!(machine.keys(), ["moved"]);
}

#[test]
fn a_thousand_leases_end_within_two_seconds_and_each_at_a_revision_of_its_own() {
    let mut machine = Machine::new();
    for id in 1..=1_000 {
        machine.grant(id, 3);
        machine.put_leased(&format!("k{id}"), "x", id);
    }
    let before = machine.core.state().store.revision();
    machine.pass(3 * SECOND);
    machine.pass(SECOND);
    assert_eq!(machine.keys(), [""; 0]);
    assert_eq!(machine.core.state().store.revision(), before + 1_000);
}

/// Starts again from a checkpoint or from the log, and returns after how many seconds the lease has ended.
fn seconds_after_a_restart(machine: &mut Machine, has_checkpoint: bool) -> usize {
    let (state, entries) = match has_checkpoint {
        true => (load(machine.now, machine.checkpoint()), Vec::new()),
        false => (State::new(7, 1), machine.log.clone()),
    };
    let mut again = Machine::with(state, machine.hard_state.clone(), entries);
    let has_ended = |_: &usize| {
        again.pass(SECOND);
        again.keys().is_empty()
    };
    (1..1_000).find(has_ended).unwrap()
}

/// etcd-io/etcd#9395: restarts and elections kept a dead client's lease for ever.
#[test]
fn a_restart_keeps_the_remaining_time_and_a_renewal_brings_all_of_it_back() {
    for has_checkpoint in [true, false] {
        let mut machine = Machine::new();
        machine.grant(1, 900);
        machine.put_leased("held", "x", 1);
        (0..310).for_each(|_| machine.pass(SECOND));
        let left = seconds_after_a_restart(&mut machine, has_checkpoint);
        assert!((590..=620).contains(&left), "{left} s of 590");
        machine.ask(Request::Lease(LeaseCall::KeepAlive(1))).unwrap();
        assert_eq!(seconds_after_a_restart(&mut machine, has_checkpoint), 900);
    }
}

#[test]
fn a_short_lease_that_is_renewed_in_time_writes_nothing() {
    let mut machine = Machine::new();
    machine.grant(1, 9);
    let entries = machine.log.len();
    for _ in 0..10 {
        (0..3).for_each(|_| machine.pass(SECOND));
        machine.ask(Request::Lease(LeaseCall::KeepAlive(1))).unwrap();
    }
    assert_eq!(machine.log.len(), entries);
}

#[test]
fn keeping_alive_what_is_not_there_says_so() {
    let mut machine = Machine::new();
    let answer = machine.ask(Request::Lease(LeaseCall::KeepAlive(5))).unwrap();
    let answer: crate::pb::etcdserverpb::LeaseKeepAliveResponse = prost::Message::decode(answer).unwrap();
    assert_eq!(answer.ttl, 0);
}

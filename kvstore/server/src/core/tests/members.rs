//! Several cores, whose messages the test carries.

use std::time::Duration;

use raft::eraftpb::HardState;

use super::Machine;
use crate::core::{
    CallId, Caller, Request,
    members::{Action, Member, MemberChange, Members},
    state::State,
};

const LEARNER: u64 = 3;

/// Lets a tick pass, and carries what has been sent until then. Answers to that wait for the next round.
fn round(machines: &mut [Machine]) {
    let messages: Vec<_> = machines.iter_mut().flat_map(|machine| machine.core.take_messages()).collect();
    for message in messages {
        let machine = &mut machines[message.to as usize - 1];
        machine.core.handle_message(machine.now, message);
    }
    machines.iter_mut().for_each(|machine| machine.pass(Duration::from_millis(50)));
}

#[test]
fn a_promotion_is_answered_once_all_count_the_new_voter() {
    let member = |id| Member { id, is_learner: id == LEARNER, ..Member::default() };
    let start = |id| {
        let mut state = State::new(7, id);
        state.members = Members::new((1..=LEARNER).map(member).collect());
        Machine::with(state, HardState::default(), Vec::new())
    };
    let mut machines = [1, 2, LEARNER].map(start);
    (0..300).for_each(|_| round(&mut machines));
    let leader = machines.iter().position(|machine| machine.core.consensus.is_leader()).unwrap();

    let promotion = Request::ChangeMembers(Box::new(MemberChange::new(Action::Promote, member(LEARNER))));
    machines[leader].core.handle_request(machines[leader].now, CallId(1), Caller::Anonymous, promotion);
    let answer = (0..15).find_map(|_| {
        round(&mut machines);
        machines[leader].core.take_answers().pop()
    });
    answer.expect("it is answered before the deadline").1.unwrap();
    assert_eq!(machines.map(|machine| machine.core.state.members.voters().count()), [3, 3, 3]);
}

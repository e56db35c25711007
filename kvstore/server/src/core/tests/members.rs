//! Several cores, whose messages the test carries.

use std::time::Duration;

use prost::Message;
use raft::eraftpb::HardState;

use super::{Machine, load, text};
use crate::{
    core::{
        Answer, CallId, Caller, Core, Failure, Halt, Options, Request, SecondStore,
        auth::Principal,
        members::{Action, Member, MemberChange, Members},
        message::{Body, Envelope, StateHash},
        state::{CORRUPT, NO_SPACE, State, Write},
    },
    pb::etcdserverpb as pb,
};

const TICK: Duration = Duration::from_millis(100);

/// Members 1 to 3, once they have a leader. The messages that `change` gets are carried if it returns true.
struct Three {
    machines: [Machine; 3],
    change: Box<dyn FnMut(&mut Envelope) -> bool>,
}

impl Three {
    fn new(learner: Option<u64>) -> Self {
        let start = |id| {
            let mut state = State::new(7, id);
            let member = |id| Member { id, is_learner: Some(id) == learner, ..Member::default() };
            state.members = Members::new((1..=3).map(member).collect());
            Machine::with(state, HardState::default(), Vec::new())
        };
        let mut three = Self { machines: [1, 2, 3].map(start), change: Box::new(|_| true) };
        three.pass(Duration::from_secs(30));
        three
    }

    /// The places of the leader and of the two others.
    fn roles(&self) -> [usize; 3] {
        let leader = self.machines.iter().position(|machine| machine.core.consensus.is_leader()).unwrap();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Lets a tick pass, and carries what has been sent until then. Answers to that wait for the next round.
    fn round(&mut self) {
        let messages: Vec<_> = self.machines.iter_mut().flat_map(|machine| machine.core.take_messages()).collect();
        for mut message in messages {
            if (self.change)(&mut message) {
                let machine = &mut self.machines[message.to as usize - 1];
                machine.core.handle_message(machine.now, message);
            }
        }
        self.machines.iter_mut().for_each(|machine| machine.pass(TICK));
    }

    fn pass(&mut self, time: Duration) {
        (0..time.as_millis() / TICK.as_millis()).for_each(|_| self.round());
    }

    /// The answer, if it comes within so many rounds.
    fn ask(&mut self, at: usize, request: Request, rounds: usize) -> Option<Answer> {
        let machine = &mut self.machines[at];
        machine.next += 1;
        let call = CallId(machine.next);
        machine.core.handle_request(machine.now, call, Caller::Anonymous, request);
        (0..rounds).find_map(|_| {
            self.round();
            self.machines[at].core.take_answers().into_iter().find(|(of, _)| *of == call).map(|(_, answer)| answer)
        })
    }

    fn alarms(&self, at: usize) -> Vec<(i32, u64)> {
        self.machines[at].core.state.alarms.iter().copied().collect()
    }
}

fn id(at: usize) -> u64 {
    at as u64 + 1
}

fn change(action: Action, id: u64) -> Request {
    Request::ChangeMembers(Box::new(MemberChange::new(action, Member { id, ..Member::default() })))
}

fn put(value: &str) -> pb::PutRequest {
    pb::PutRequest { key: text("k"), value: text(value), ..Default::default() }
}

fn write(value: &str) -> Request {
    Request::Put(put(value), put(value).encode_to_vec().into())
}

/// Regression: after a power cut, a member dropped the last write without a word when a majority came back with older disks.
#[test]
fn the_last_write_is_soon_known_on_every_disk_to_be_committed() {
    let mut three = Three::new(None);
    let [leader, ..] = three.roles();
    three.ask(leader, write("1"), 9).unwrap().unwrap();
    three.pass(4 * TICK);
    for machine in &three.machines {
        assert_eq!(machine.hard_state.commit, three.machines[leader].core.state.applied);
    }
}

#[test]
fn a_promotion_is_answered_once_all_count_the_new_voter() {
    let mut three = Three::new(Some(3));
    let [leader, ..] = three.roles();
    three.ask(leader, change(Action::Promote, 3), 9).expect("it is answered before the deadline").unwrap();
    assert_eq!(three.machines.map(|machine| machine.core.state.members.voters().count()), [3, 3, 3]);
}

#[test]
fn a_member_whose_data_differs_is_named_in_an_alarm() {
    let mut three = Three::new(None);
    let [leader, wrong, _] = three.roles();
    let Machine { core, now, .. } = &mut three.machines[wrong];
    core.state.apply(*now, 1, &Principal::Store, &Write::Put(put("only here"))).unwrap();
    three.pass(Options::default().hash_every);
    assert_eq!(three.alarms(leader), [(CORRUPT, id(wrong))]);
    assert_eq!(three.ask(leader, write("1"), 9), Some(Err(Failure::Corrupt)));
    three.change = Box::new(move |message| message.to != id(wrong));
    three.ask(leader, change(Action::Remove, id(wrong)), 20).unwrap().unwrap();
    three.ask(leader, write("1"), 9).unwrap().unwrap();
}

/// Regression: the alarm without a name stayed, and refused all writes after the cure.
#[test]
fn an_alarm_gets_its_name_when_the_third_member_is_back() {
    let mut three = Three::new(None);
    let [leader, wrong, away] = three.roles();
    let Machine { core, now, .. } = &mut three.machines[wrong];
    core.state.apply(*now, 1, &Principal::Store, &Write::Put(put("only here"))).unwrap();
    three.change = Box::new(move |message| ![message.from, message.to].contains(&id(away)));
    three.pass(Options::default().hash_every);
    assert_eq!(three.alarms(leader), [(CORRUPT, 0)]);
    three.change = Box::new(|_| true);
    three.pass(Options::default().hash_every);
    assert_eq!(three.alarms(leader), [(CORRUPT, id(wrong))]);
}

#[test]
fn a_member_that_gives_no_hash_is_named_in_an_alarm_unless_it_is_down() {
    let mut three = Three::new(None);
    let ([leader, silent, _], every) = (three.roles(), Duration::from_secs(40));
    three.machines.iter_mut().for_each(|machine| machine.core.options.hash_every = every);
    three.change = Box::new(move |message| ![message.from, message.to].contains(&id(silent)));
    three.pass(Options::default().hash_every + 4 * every);
    assert_eq!(three.alarms(leader), []);

    three.change = Box::new(move |message| {
        if message.from == id(silent) && matches!(message.body, Some(Body::Ping(_))) {
            message.body = Some(Body::Ping(StateHash::default()));
        }
        true
    });
    three.pass(2 * every);
    assert_eq!(three.alarms(leader), []);
    three.pass(2 * every);
    assert_eq!(three.alarms(leader), [(CORRUPT, id(silent))]);
}

/// Regression: the hand-over began again at each tick, and all writes waited for seven seconds.
#[test]
fn a_move_to_a_member_that_is_down_is_refused_and_holds_no_write_up() {
    let mut three = Three::new(None);
    let [leader, down, _] = three.roles();
    three.change = Box::new(move |message| ![message.from, message.to].contains(&id(down)));
    three.pass(Duration::from_secs(2));
    assert_eq!(three.ask(leader, Request::MoveLeader(id(down)), 1), None);
    three.ask(leader, write("1"), 5).expect("it does not wait").unwrap();
    assert_eq!(three.ask(leader, Request::MoveLeader(id(down)), 12), Some(Err(Failure::BadLeaderTransferee)));
}

/// etcd-io/etcd#2698: more was written during a transfer than the log keeps, so the next snapshot followed.
#[test]
fn one_snapshot_is_enough_however_much_is_written_meanwhile() {
    const LOG_BYTES: usize = 10_000;
    let mut three = Three::new(None);
    let [leader, away, _] = three.roles();
    three.machines[leader].core.options.log_bytes = LOG_BYTES;
    let write_much =
        |three: &mut Three| (0..30).for_each(|_| drop(three.ask(leader, write(&"x".repeat(1_000)), 9).unwrap()));
    three.change = Box::new(move |message| ![message.from, message.to].contains(&id(away)));
    write_much(&mut three);
    three.change = Box::new(|_| true);
    three.pass(Duration::from_secs(1));
    let transfer = three.machines[leader].core.take_transfers().pop().unwrap();
    write_much(&mut three);

    let core = &mut three.machines[leader].core;
    let frames = std::iter::from_fn(|| core.next_transfer_frame(transfer.id).unwrap()).collect();
    let Machine { core, now, .. } = &mut three.machines[away];
    core.install(*now, transfer.envelope, load(*now, frames));
    three.machines[leader].core.end_transfer(transfer.id, true);
    three.pass(Duration::from_secs(3));
    assert!(three.machines[leader].core.take_transfers().is_empty());
    assert_eq!(three.machines[away].core.state.hash(), three.machines[leader].core.state.hash());
    assert!(three.machines[leader].core.consensus.log().bytes() <= LOG_BYTES, "the leader lets the entries go");
}

#[test]
fn the_log_keeps_little_for_a_member_that_is_away() {
    let mut three = Three::new(None);
    let [leader, follower, away] = three.roles();
    three.change = Box::new(move |message| ![message.from, message.to].contains(&id(away)));
    (0..20).for_each(|_| drop(three.ask(leader, write(&"x".repeat(500_000)), 9).unwrap().unwrap()));
    three.pass(Duration::from_secs(2));
    for at in [leader, follower] {
        let bytes = three.machines[at].core.consensus.log().bytes();
        assert!((3 << 20..=4 << 20).contains(&bytes), "{bytes}");
    }
}

/// etcd-io/etcd#3068. Regression: one full disk stopped all writes, until somebody disarmed the alarm.
#[test]
fn writes_are_refused_only_while_no_majority_has_room() {
    let mut three = Three::new(None);
    let [first, second, third] = three.roles();
    let fill = |three: &mut Three, at: usize| {
        let Machine { core, now, .. } = &mut three.machines[at];
        core.report_full_disk(*now);
        three.pass(Duration::from_secs(2));
    };
    fill(&mut three, first);
    assert_ne!(three.roles()[0], first, "it hands over");
    three.ask(third, write("1"), 9).unwrap().unwrap();
    assert_eq!(three.alarms(third), []);

    fill(&mut three, second);
    assert_eq!(three.ask(third, write("2"), 9), Some(Err(Failure::NoSpace)));
    assert!(three.alarms(third).contains(&(NO_SPACE, id(second))));
    three.machines[first].core.report_room();
    three.pass(Duration::from_secs(3));
    three.ask(third, write("3"), 9).unwrap().unwrap();

    let freeze = pb::AlarmRequest { action: 1, member_id: id(first), alarm: NO_SPACE };
    three.ask(third, Request::Alarm(freeze, freeze.encode_to_vec().into()), 9).unwrap().unwrap();
    three.pass(Duration::from_secs(3));
    assert_eq!(three.alarms(third), [(NO_SPACE, id(first))], "an administrator's alarm stays");
}

#[test]
fn a_member_tells_of_one_that_only_the_others_hear() {
    let mut three = Three::new(None);
    let [leader, first, second] = three.roles();
    three.machines[second].core.state.members.rows[first].name = "started".to_owned();
    let errors = |three: &Three| [leader, first, second].map(|at| three.machines[at].core.status().errors.len());
    three.change = Box::new(move |message| (message.from, message.to) != (id(first), id(second)));
    three.pass(Duration::from_secs(5));
    assert_eq!(errors(&three), [0, 0, 1]);
    three.change = Box::new(move |message| message.from != id(first));
    three.pass(Duration::from_secs(5));
    assert_eq!(errors(&three), [0, 0, 0], "one that is down is no fault of the others");
}

#[test]
fn one_of_several_members_tells_of_a_later_recovery_and_goes_on() {
    let core = &mut Three::new(None).machines[0].core;
    core.handle_second_store("https://a:1", Some(SecondStore { cluster: 0xab, is_later: true }));
    assert_eq!(core.status().errors, ["it has found a second store, ab, at https://a:1"]);
    assert_eq!(core.stopped, None);
    core.handle_second_store("https://a:1", None);
    assert!(core.status().errors.is_empty());
}

#[test]
fn a_copy_from_before_there_were_other_members_stops() {
    let three = Three::new(None);
    let (mut copy, ping) = (Machine::new(), three.machines[1].core.envelope(1, Body::Ping(StateHash::default())));
    // More than the others have seen of it.
    for _ in 0..100 {
        copy.put("k", "v");
    }
    copy.core.handle_message(copy.now, ping);
    assert_eq!(copy.core.stopped, Some(Halt::ForgottenMembers { member: 1, witness: 2 }));
}

/// The statement of `witness` reaches `core`.
fn tell(core: &mut Core, witness: &Machine) {
    let statement = Box::new(witness.core.statement(witness.now));
    core.handle_request(witness.now, CallId(u64::MAX), Caller::Anonymous, Request::Exchange(statement));
}

#[test]
fn a_copy_without_a_peer_port_stops_on_the_statement_of_a_member() {
    let mut three = Three::new(None);
    let [first, second, _] = &mut three.machines;
    tell(&mut first.core, second);
    assert_eq!(first.core.stopped, None, "it is no copy");
    let (mut copy, mut stranger) = (Machine::new(), Machine::with(State::new(8, 1), HardState::default(), Vec::new()));
    tell(&mut stranger.core, second);
    assert_eq!((&stranger.core.stopped, stranger.core.status().errors.len()), (&None, 1), "neither replaces the other");
    tell(&mut copy.core, &Machine::new());
    assert_eq!(copy.core.stopped, None, "it has heard itself");
    tell(&mut copy.core, second);
    assert_eq!(copy.core.stopped, Some(Halt::ForgottenMembers { member: 1, witness: 2 }));
}

/// Regression: a server with files from before there were others, and an empty disk, took writes as a store of its own.
#[test]
fn a_new_store_at_the_address_of_a_member_stops_unless_it_was_recovered() {
    let mut three = Three::new(None);
    let [leader, _, away] = three.roles();
    three.change = Box::new(move |message| ![message.from, message.to].contains(&id(away)));
    three.pass(Duration::from_secs(5));
    let witness = &mut three.machines[leader];
    witness.core.state.members.rows.iter_mut().for_each(|row| row.client_urls = vec![format!("m{}", row.id)]);
    let halt = |at: usize, former_clusters: Vec<u64>| {
        let mut store = Machine::with(State::new(8, 9), HardState::default(), Vec::new());
        store.core.state.former_clusters = former_clusters;
        store.core.options.own.client_urls = vec![format!("m{}", id(at))];
        tell(&mut store.core, witness);
        store.core.stopped
    };
    assert_eq!(halt(away, Vec::new()), Some(Halt::InPlaceOfMember { member: id(away), cluster: 7 }));
    assert_eq!((halt(away, vec![5]), halt(leader, Vec::new())), (None, None));
}

/// Regression: the images of two replaced servers elected a leader, under the ID of the real store. One that stopped left its majority running.
#[test]
fn the_image_of_a_removed_member_stops_and_names_its_peers() {
    let (mut images, mut real) = (Three::new(None), Three::new(None));
    let (image, witness) = (&mut images.machines[0], &mut real.machines[2]);
    image.core.state.members.rows.iter_mut().for_each(|row| row.peer_urls = vec![format!("m{}", row.id)]);
    tell(&mut image.core, witness);
    assert_eq!((&image.core.stopped, image.core.statement(image.now).peer_urls.len()), (&None, 0));
    witness.core.state.members.removed = vec![1, 2];
    tell(&mut image.core, witness);
    assert_eq!(image.core.stopped, Some(Halt::Removed));
    assert_eq!(image.core.statement(image.now).peer_urls, ["m2", "m3"]);
}

#[test]
fn a_replaced_store_stops_unless_a_removed_member_alone_says_so() {
    let recovered = |members: &[u64]| {
        let mut state = State::new(8, members[0]);
        state.members = Members::new(members.iter().map(|id| Member { id: *id, ..Member::default() }).collect());
        state.former_clusters = vec![7];
        let mut machine = Machine::with(state, HardState::default(), Vec::new());
        machine.core.options.own.name = "recovered".to_owned();
        machine
    };
    let stops = |removed: &[u64], witness: &Machine| {
        let core = &mut Three::new(None).machines[0].core;
        core.state.members.removed = removed.to_vec();
        tell(core, witness);
        assert!(core.stopped.is_some() || core.status().errors == ["it has found a second store, 8, at recovered"]);
        core.stopped.is_some()
    };
    assert!(stops(&[9], &recovered(&[2])), "one of its members");
    assert!(stops(&[], &recovered(&[9])), "it has removed none");
    assert!(stops(&[9], &recovered(&[9, 10])), "a server has joined it");
    assert!(!stops(&[9], &recovered(&[9])));

    let (mut only, mut later) = (Machine::new(), recovered(&[9]));
    tell(&mut later.core, &only);
    assert!(later.core.status().errors.is_empty());
    tell(&mut only.core, &later);
    assert_eq!((only.core.stopped, later.core.stopped), (Some(Halt::Replaced { at: 1, cluster: 8 }), None));
}

/// Regression: it led a second history under the same ID, and members without a leader stopped for it.
#[test]
fn a_copy_from_the_time_of_one_voter_stops_and_the_others_go_on() {
    let copy = || {
        let mut state = State::new(7, 1);
        state.members = Members::new(vec![
            Member { id: 1, ..Member::default() },
            Member { id: 2, is_learner: true, ..Member::default() },
        ]);
        let mut copy = Machine::with(state, HardState::default(), Vec::new());
        copy.pass(Duration::from_secs(2));
        // More than the others have seen of it.
        (0..100).for_each(|_| _ = copy.put("k", "v"));
        copy
    };
    let mut three = Three::new(None);
    three.change = Box::new(|_| false);
    three.pass(Duration::from_secs(5));
    let (second, ping) = (&mut three.machines[1], || Body::Ping(StateHash::default()));
    assert_eq!(second.core.leader(), 0);
    let (mut called, mut told) = (copy(), copy());
    second.core.handle_message(second.now, called.core.envelope(2, ping()));
    assert_eq!(second.core.stopped, None);
    called.core.handle_message(called.now, second.core.envelope(1, ping()));
    tell(&mut told.core, second);
    for copy in [called, told] {
        assert_eq!(copy.core.stopped, Some(Halt::OnlyVoterForgot { member: 1, witness: 2 }));
    }
}

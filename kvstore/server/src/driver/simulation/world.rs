//! The clock, the queue of events, and the network.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use prost::Message;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{checks::History, clients::Clients, machine::Machine};
use crate::core::message::Envelope;

/// Milliseconds.
pub(super) type Time = u64;
/// The name of the check that failed, a colon, and what was seen.
pub(super) type Verdict = Result<(), String>;

/// How long faults strike, and how long the cluster has afterwards to finish all that was begun.
const STORM: Time = 20_000;
const CALM: Time = 60_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    SetUp,
    Storm,
    Calm,
}

pub(super) enum Event {
    Client,
    Fault,
    Start(usize),
    /// For whichever process runs on the machine by then.
    Message(usize, Vec<u8>),
    /// For the process of this start of the machine.
    Own {
        machine: usize,
        run: u64,
        step: Step,
    },
}

pub(super) enum Step {
    Tick,
    WriteDone,
    /// The next frame of a snapshot is due.
    Transfer {
        id: u64,
        envelope: Box<Envelope>,
        frames: Vec<Vec<u8>>,
    },
}

#[derive(Default)]
pub(super) struct Network {
    /// Until when messages from one machine to another are dropped.
    pub(super) cuts: BTreeMap<(usize, usize), Time>,
    /// Until when messages are lost, delayed and repeated.
    pub(super) bad_until: Time,
}

pub(super) struct World {
    pub(super) random: SmallRng,
    pub(super) now: Time,
    pub(super) epoch: Instant,
    events: BTreeMap<(Time, u64), Event>,
    scheduled: u64,
    pub(super) machines: Vec<Machine>,
    pub(super) network: Network,
    pub(super) clients: Clients,
    pub(super) history: History,
    /// Faults and what came of them.
    pub(super) story: Vec<String>,
    pub(super) reached: BTreeMap<&'static str, u64>,
    pub(super) phase: Phase,
    /// Members may forget what they have acknowledged, so what clients see is not judged.
    pub(super) has_old_disks: bool,
    /// No fault strikes before, so that a second history has time to begin.
    pub(super) quiet_until: Time,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: SmallRng::seed_from_u64(seed),
            now: 0,
            epoch: Instant::now(),
            events: BTreeMap::new(),
            scheduled: 0,
            machines: Vec::new(),
            network: Network::default(),
            clients: Clients::default(),
            history: History::default(),
            story: Vec::new(),
            reached: BTreeMap::new(),
            phase: Phase::SetUp,
            has_old_disks: false,
            quiet_until: 0,
        }
    }

    pub(super) fn run(&mut self) -> Verdict {
        let founders = [1, 3, 3, 3, 3, 5][self.random.random_range(0..6)];
        self.found(founders);
        self.after(0, Event::Client);
        self.run_until("set-up ends", 20_000, |world| world.clients.is_set_up())?;
        self.phase = Phase::Storm;
        self.after(500, Event::Fault);
        self.run_for(STORM)?;
        self.heal();
        self.run_until("the cluster recovers", CALM, Self::is_settled)?;
        self.history.check()?;
        let states =
            self.machines.iter().filter(|it| !it.is_gone).filter_map(Machine::fingerprint).collect::<BTreeSet<_>>();
        if states.len() == 1 { Ok(()) } else { Err(format!("members-agree: {states:#?}")) }
    }

    pub(super) fn after(&mut self, delay: Time, event: Event) {
        self.scheduled += 1;
        self.events.insert((self.now + delay, self.scheduled), event);
    }

    pub(super) fn instant(&self) -> Instant {
        self.epoch + Duration::from_millis(self.now)
    }

    pub(super) fn tell(&mut self, what: String) {
        self.story.push(format!("{:>6} ms: {what}", self.now));
    }

    pub(super) fn reach(&mut self, what: &'static str) {
        *self.reached.entry(what).or_default() += 1;
    }

    pub(super) fn machine_of(&self, member: u64) -> Option<usize> {
        self.machines.iter().position(|machine| machine.id == member)
    }

    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.network.cuts.get(&(from, to)).is_some_and(|until| *until > self.now)
    }

    pub(super) fn send(&mut self, from: usize, envelope: &Envelope) {
        let Some(to) = self.machine_of(envelope.to).filter(|to| !self.is_cut(from, *to)) else { return };
        let is_bad = self.network.bad_until > self.now;
        if is_bad && self.random.random_ratio(1, 10) {
            return;
        }
        let delay = if is_bad { self.random.random_range(1..150) } else { 1 };
        self.after(delay, Event::Message(to, envelope.encode_to_vec()));
        if self.phase == Phase::Storm && self.random.random_ratio(1, if is_bad { 5 } else { 50 }) {
            let delay = self.random.random_range(1..4_000);
            self.after(delay, Event::Message(to, envelope.encode_to_vec()));
        }
    }

    pub(super) fn run_for(&mut self, time: Time) -> Verdict {
        let end = self.now + time;
        self.run_until("time passes", 2 * time, |world| world.now >= end)
    }

    pub(super) fn run_until(&mut self, what: &str, within: Time, is_done: impl Fn(&Self) -> bool) -> Verdict {
        let end = self.now + within;
        while let Some(((at, _), event)) = self.events.pop_first().filter(|((at, _), _)| *at <= end) {
            self.now = at;
            let is_client = matches!(event, Event::Client);
            self.handle(event)?;
            if is_client && is_done(self) {
                return Ok(());
            }
        }
        let machines: Vec<String> = self.machines.iter().map(Machine::describe).collect();
        Err(format!("progress: not within {within} ms: {what}; {:?}\n{}", self.clients, machines.join("\n")))
    }

    fn handle(&mut self, event: Event) -> Verdict {
        if let Event::Message(machine, _) | Event::Own { machine, .. } = event
            && let Some(rest @ 1..) = self.machines[machine].paused_until.checked_sub(self.now)
        {
            // A process that wakes finds its timers and its sockets in any order.
            let delay = rest + self.random.random_range(0..20);
            self.after(delay, event);
            return Ok(());
        }
        match event {
            Event::Client => self.act_as_clients(),
            Event::Fault => self.strike(),
            Event::Start(machine) => self.start(machine),
            Event::Message(machine, bytes) => self.receive(machine, Envelope::decode(&bytes[..]).unwrap()),
            Event::Own { machine, run, step } if self.machines[machine].run == run => self.take_step(machine, step),
            Event::Own { .. } => Ok(()),
        }
    }

    /// Every member runs and has applied and shown the same, and all that clients began is over.
    fn is_settled(&self) -> bool {
        let members = self.machines.iter().filter(|machine| !machine.is_gone);
        let positions: BTreeSet<_> = members.map(Machine::position).collect();
        let is_level =
            positions.len() == 1 && positions.first().unwrap().is_some_and(|(_, shown)| shown == self.history.last());
        is_level && self.clients.is_done(&self.history)
    }
}

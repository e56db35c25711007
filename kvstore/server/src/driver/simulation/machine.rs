//! A machine with a member on it. It does what the server's threads do, as events.

use std::{collections::BTreeMap, path::Path, time::Duration};

use prost::Message;
use rand::RngExt;

use super::{
    clients::root,
    world::{Event, Step, Time, Verdict, World},
};
use crate::{
    core::{
        CallId, Caller, Halt, Limits, Options, Request, StreamId, StreamRequest,
        consensus::LogWrite,
        members::{Member, Members},
        message::Envelope,
    },
    disk::{CheckpointWriter, Identity, Prepare, WalOptions, fake::FaultyFiles},
    driver::{NewMember, RecoverError, Recovered, Setup, clock::LeaseClock, inbox::Received, recover, save, writes},
    pb::etcdserverpb as pb,
};

const LIMITS: Limits = Limits {
    max_request_bytes: 1 << 20,
    max_txn_ops: 128,
    quota_bytes: 1 << 30,
    notify_every: Duration::from_secs(600),
};
const WATCH: StreamId = StreamId(1);

pub(super) struct Machine {
    pub(super) id: u64,
    pub(super) files: FaultyFiles,
    /// An older copy of the disk.
    pub(super) image: Option<FaultyFiles>,
    /// What an empty disk becomes.
    first: Members,
    process: Option<Process>,
    /// Counts starts and ends.
    pub(super) run: u64,
    pub(super) paused_until: Time,
    pub(super) disk_hangs_until: Time,
    /// It was removed, or has lost its data.
    pub(super) is_gone: bool,
    pub(super) is_wiped: bool,
    /// The last revision that a watch on this machine has shown.
    shown: i64,
}

struct Process {
    store: Recovered,
    clock: LeaseClock,
    writing: Option<(LogWrite, Option<CheckpointWriter>)>,
    received: Option<Received>,
    last_written: u64,
    /// The history's numbers of the calls that wait.
    calls: BTreeMap<CallId, usize>,
    is_watching: bool,
}

pub(super) fn member(id: u64) -> Member {
    Member { id, peer_urls: vec![format!("http://m{id}:2380")], ..Member::default() }
}

impl Machine {
    pub(super) fn is_founder(&self) -> bool {
        self.first.has_list() && !self.first.is_joining
    }

    pub(super) fn leads(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.store.core.consensus().is_leader())
    }

    pub(super) fn has_leader(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.store.core.leader() != 0)
    }

    /// Whether it runs, and knows that this member has run.
    pub(super) fn knows(&self, id: u64) -> bool {
        let members = self.process.as_ref().map(|process| &process.store.core.state().members);
        members.and_then(|members| members.get(id)).is_some_and(|member| member.started_with.is_some())
    }

    /// The voters as it knows them; `None` while it is down.
    pub(super) fn voters(&self) -> Option<Vec<u64>> {
        Some(self.process.as_ref()?.store.core.state().members.voters().collect())
    }

    /// The applied index and the last revision shown; `None` while it is down.
    pub(super) fn position(&self) -> Option<(u64, i64)> {
        Some((self.process.as_ref()?.store.core.state().applied, self.shown))
    }

    pub(super) fn fingerprint(&self) -> Option<String> {
        let state = self.process.as_ref()?.store.core.state();
        let leases: Vec<_> = state.leases.replicated().collect();
        Some(format!("{} {leases:?} {:?} {:?}", state.hash(), state.alarms, state.members))
    }

    pub(super) fn describe(&self) -> String {
        let Some(Process { store: Recovered { core, .. }, .. }) = &self.process else {
            return format!("m{} is down; gone: {}", self.id, self.is_gone);
        };
        let (raft, state) = (core.consensus(), core.state());
        let log = (state.applied, raft.committed(), raft.last_index());
        let (id, members) = (self.id, state.members.conf_state(self.id));
        let followers = members.voters.iter().chain(&members.learners).filter_map(|id| Some((id, raft.follower(*id)?)));
        let followers: String = followers
            .map(|(id, it)| {
                format!(
                    "\n  m{id}: {:?}, has {}, next {}, paused: {}",
                    it.state,
                    it.matched,
                    it.next_idx,
                    it.is_paused()
                )
            })
            .collect();
        format!(
            "m{id}: term {}, leader {}, log {log:?}, shown {}, {members:?}{followers}",
            raft.term(),
            core.leader(),
            self.shown
        )
    }
}

impl World {
    pub(super) fn found(&mut self, count: u64) {
        let members = if count == 1 { Members::default() } else { Members::new((1..=count).map(member).collect()) };
        (0..count).for_each(|_| self.add_machine(members.clone()));
        (count..3).for_each(|_| self.plan_new_member());
    }

    /// Its member has the next free ID.
    pub(super) fn add_machine(&mut self, first: Members) {
        let (id, files) = (self.machines.len() as u64 + 1, FaultyFiles::new(self.random.random()));
        let (paused_until, disk_hangs_until, is_gone, is_wiped) = Default::default();
        let machine = Machine {
            id,
            files,
            image: None,
            first,
            process: None,
            run: 0,
            paused_until,
            disk_hangs_until,
            is_gone,
            is_wiped,
            shown: 1,
        };
        self.machines.push(machine);
        self.after(0, Event::Start(self.machines.len() - 1));
    }

    pub(super) fn start(&mut self, at: usize) -> Verdict {
        let (now, seed, machine) = (self.instant(), self.random.random(), &mut self.machines[at]);
        if machine.process.is_some() {
            return Ok(());
        }
        let options = Options {
            own: member(machine.id),
            listens: true,
            catch_up_entries: 10,
            hash_every: Duration::from_secs(2),
            token_key: u64::to_le_bytes(seed).to_vec().into(),
            ..Options::default()
        };
        let wal = WalOptions { segment_bytes: 16 << 10, prepare: Prepare::Caller, sync: true };
        let setup = Setup { wal, limits: LIMITS, options, force_new_cluster: None, seed };
        let fresh = || {
            Ok(NewMember {
                identity: Identity { cluster_id: 7, member_id: machine.id },
                members: machine.first.clone(),
            })
        };
        let mut store = match recover(now, (machine.files.shared(), Path::new("/data")), setup, fresh) {
            Ok(store) => store,
            Err(RecoverError::Retired(_)) if machine.is_wiped || self.has_old_disks => return Ok(()),
            Err(error) => return self.fail_on_disk(at, &error),
        };
        store.core.handle_stream(now, WATCH, StreamRequest::Open);
        let (clock, last_written) = (LeaseClock::new(now), store.core.consensus().last_index());
        let (writing, received, calls, is_watching) = Default::default();
        machine.process = Some(Process { store, clock, writing, received, last_written, calls, is_watching });
        machine.run += 1;
        let delay = self.random.random_range(0..100);
        self.later(at, delay, Step::Tick);
        self.turn(at)
    }

    /// Ends the process, with or without the machine's cache, and starts it again after a while.
    pub(super) fn stop(&mut self, at: usize, loses_power: bool, down_for: Time) {
        let machine = &mut self.machines[at];
        // Before the process is dropped, which would tidy up.
        if loses_power {
            machine.files.crash()
        } else {
            machine.files.kill()
        }
        let (id, run) = (machine.id, machine.run);
        (machine.run, machine.paused_until) = (run + 1, 0);
        if let Some(process) = machine.process.take() {
            process.calls.into_values().for_each(|call| self.note_answer(call, None));
        }
        for other in self.machines.iter_mut().filter_map(|other| other.process.as_mut()).filter(|_| !loses_power) {
            other.store.core.handle_unreachable(id, true);
        }
        self.after(down_for, Event::Start(at));
    }

    pub(super) fn call(&mut self, at: usize, call: usize, caller: Caller, request: Request) -> Verdict {
        let (now, is_paused) = (self.instant(), self.machines[at].paused_until > self.now);
        let Some(process) = self.machines[at].process.as_mut() else {
            self.note_answer(call, None);
            return Ok(());
        };
        process.calls.insert(CallId(call as u64), call);
        // In a paused process the request is the first thing that it sees when it wakes.
        process.store.core.handle_request(process.clock.now(now), CallId(call as u64), caller, request);
        if is_paused { Ok(()) } else { self.turn(at) }
    }

    pub(super) fn receive(&mut self, at: usize, envelope: Envelope) -> Verdict {
        let now = self.instant();
        let Some(process) = &mut self.machines[at].process else { return Ok(()) };
        process.store.core.handle_message(process.clock.now(now), envelope);
        self.turn(at)
    }

    pub(super) fn take_step(&mut self, at: usize, step: Step) -> Verdict {
        let (now, saves) = (self.instant(), self.random.random_ratio(1, 40));
        let hangs_for = self.machines[at].disk_hangs_until.saturating_sub(self.now);
        let process = self.machines[at].process.as_mut().unwrap();
        let (now, Recovered { core, wal, checkpoints }) = (process.clock.now(now), &mut process.store);
        match step {
            Step::Tick => {
                core.handle_tick(now);
                self.later(at, 100, Step::Tick);
            }
            Step::WriteDone if hangs_for > 0 => self.later(at, hangs_for, Step::WriteDone),
            Step::WriteDone => {
                match if core.state().members.is_alone() { Ok(()) } else { wal.make_room() } {
                    Ok(()) => {}
                    Err(error) if error.is_full() => {
                        core.report_full_disk(now);
                        self.reach("write waits for room");
                        self.later(at, 250, Step::WriteDone);
                        return self.turn(at);
                    }
                    Err(error) => return self.fail_on_disk(at, &error),
                }
                let (write, snapshot) = process.writing.take().unwrap();
                if let Err(error) = writes::persist(wal, &write, snapshot) {
                    return self.fail_on_disk(at, &error);
                }
                core.write_done(now);
                let saved =
                    (saves && core.state().applied > 0).then(|| save(checkpoints.dir(), wal.identity(), core.state()));
                if let Some(Ok(())) = saved {
                    wal.release(core.state().applied).unwrap();
                }
                if wal.take_housekeeping_failure().is_some_and(|error| error.is_full()) {
                    core.report_full_disk(now);
                } else if wal.has_spare() {
                    core.report_room();
                }
            }
            Step::Transfer { id, envelope, mut frames } => match core.next_transfer_frame(id) {
                Ok(Some(frame)) => {
                    frames.push(frame);
                    let delay = self.random.random_range(1..200);
                    self.later(at, delay, Step::Transfer { id, envelope, frames });
                }
                Ok(None) => {
                    let has_arrived = self.carry_snapshot(at, *envelope, frames)?;
                    self.machines[at].process.as_mut().unwrap().store.core.end_transfer(id, has_arrived);
                }
                Err(_) => {}
            },
        }
        self.turn(at)
    }

    fn later(&mut self, machine: usize, delay: Time, step: Step) {
        self.after(delay, Event::Own { machine, run: self.machines[machine].run, step });
    }

    fn carry_snapshot(&mut self, from: usize, envelope: Envelope, frames: Vec<Vec<u8>>) -> Result<bool, String> {
        let now = self.instant();
        let is_open = |to: &usize| !self.is_cut(from, *to) && self.machines[*to].paused_until <= self.now;
        let Some(to) = self.machine_of(envelope.to).filter(is_open) else { return Ok(false) };
        let is_free = |it: &&mut Process| it.received.is_none() && !it.store.core.consensus().is_installing();
        let Some(process) = self.machines[to].process.as_mut().filter(is_free) else { return Ok(false) };
        process.received = match process.store.checkpoints.inbox(7).receive(now, envelope, frames.into_iter().map(Ok)) {
            // The process outlives a full disk, but not a power cut.
            Err(error) if error.to_string().ends_with("the power is cut") => {
                return self.fail_on_disk(to, &error).map(|()| false);
            }
            received => received.ok(),
        };
        let has_arrived = process.received.is_some();
        self.turn(to).map(|()| has_arrived)
    }

    /// Only the faults that were planted may make the disk fail.
    fn fail_on_disk(&mut self, at: usize, error: &dyn std::error::Error) -> Verdict {
        let causes = std::iter::successors(Some(error), |error| error.source());
        let text = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
        if !text.starts_with("cannot ") {
            return Err(format!("recovery: m{}: {text}", self.machines[at].id));
        }
        self.tell(format!("m{} ends: {text}", self.machines[at].id));
        self.reach("power cut in a write");
        self.stop(at, true, 700);
        Ok(())
    }

    /// Does all that is due without waiting.
    fn turn(&mut self, at: usize) -> Verdict {
        let (now, machine) = (self.instant(), &mut self.machines[at]);
        let process = machine.process.as_mut().unwrap();
        let (now, core) = (process.clock.now(now), &mut process.store.core);
        core.advance(now);
        if !process.is_watching && !self.has_old_disks && core.state().auth.is_enabled() {
            let all = bytes::Bytes::from_static(&[0]);
            let create = pb::WatchCreateRequest {
                key: all.clone(),
                range_end: all,
                start_revision: machine.shown + 1,
                ..Default::default()
            };
            core.handle_stream(now, WATCH, StreamRequest::Create(create, root()));
            process.is_watching = true;
        }
        let began = process.begin_write(now);
        let core = &mut process.store.core;
        while core.run_background_work() {}
        let (halt, messages, transfers) = (core.stopped().cloned(), core.take_messages(), core.take_transfers());
        let is_corrupt = core.state().check_not_corrupt().is_err();
        drop(core.take_audits());
        for sent in core.take_outgoing() {
            let message = pb::WatchResponse::decode(sent.body).unwrap();
            process.is_watching &= !message.canceled;
            self.history.see(self.now, &mut machine.shown, &message)?;
        }
        let answers = core.take_answers().into_iter().map(|(call, answer)| (process.calls.remove(&call), answer));
        for (call, answer) in answers.collect::<Vec<_>>() {
            self.note_answer(call.ok_or("one-answer: a call was answered twice")?, Some(answer));
        }
        messages.iter().for_each(|message| self.send(at, message));
        for transfer in transfers {
            self.later(
                at,
                1,
                Step::Transfer { id: transfer.id, envelope: Box::new(transfer.envelope), frames: Vec::new() },
            );
        }
        if let Some(rare) = began {
            rare.into_iter().for_each(|what| self.reach(what));
            let delay = if self.random.random_ratio(1, 20) { self.random.random_range(1..80) } else { 2 };
            self.later(at, delay, Step::WriteDone);
        }
        if is_corrupt {
            return Err("hashes-agree: the members have raised CORRUPT".to_owned());
        }
        halt.map_or(Ok(()), |halt| self.halt(at, &halt))
    }

    fn halt(&mut self, at: usize, halt: &Halt) -> Verdict {
        let (id, is_wiped) = (self.machines[at].id, self.machines[at].is_wiped || self.has_old_disks);
        match halt {
            Halt::Removed if self.clients.may_be_removed(id) => self.reach("removed member stopped"),
            Halt::LostData { .. } | Halt::OtherHistory { .. } if is_wiped => {
                let process = self.machines[at].process.as_ref().unwrap();
                // On a full disk the others tell it again.
                drop(process.store.checkpoints.dir().retire("wiped"));
                let has_lost = matches!(halt, Halt::LostData { .. });
                self.reach(if has_lost { "lost data noticed" } else { "other history noticed" });
            }
            _ => return Err(format!("no-halt: m{id}: {halt}")),
        }
        self.tell(format!("m{id} stops: {halt}"));
        // With another disk it may come back.
        self.machines[at].is_gone = !self.has_old_disks;
        self.stop(at, false, Time::MAX / 2);
        Ok(())
    }
}

impl Process {
    /// If a write has begun: what is rare about it.
    fn begin_write(&mut self, now: std::time::Instant) -> Option<Vec<&'static str>> {
        let Recovered { core, wal, .. } = &mut self.store;
        if self.writing.is_some() {
            return None;
        }
        let (write, file) = match core.next_write(now) {
            Some(write) => (write, None),
            None => {
                let received = self.received.take()?;
                core.install(now, received.envelope, received.state);
                (core.next_write(now)?, Some(received.file))
            }
        };
        writes::stage(wal, core, &write);
        let rare = [
            (write.install.is_some(), "snapshot installed"),
            (write.install.as_ref().is_some_and(|install| install.cut.is_some()), "log cut for a snapshot"),
            (write.entries.as_ref().is_some_and(|entries| *entries.start() <= self.last_written), "log truncated"),
        ];
        self.last_written = core.consensus().last_index();
        self.writing = Some((write.clone(), file.filter(|_| write.install.is_some())));
        Some(rare.into_iter().filter_map(|(is, what)| is.then_some(what)).collect())
    }
}

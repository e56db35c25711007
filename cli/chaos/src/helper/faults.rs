//! Makes faults. Each has a thread, which ends with it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow, ensure};
use netlink::{CutPort, PortCuts};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::agent::Agent;
use super::{moment, pause, processes};
use crate::fault::{Component, MAX_TIME};
use crate::protocol::{Ended, Injection, Moment, Port};

const CUTS: PortCuts<'_> = PortCuts { table: "causeway_chaos" };
/// The kubelet waits up to five minutes before it starts a container that has been killed several times.
const RESTART: Duration = Duration::from_secs(360);
const STEP: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Faults {
    /// Dropping the sender ends a fault early.
    running: BTreeMap<u32, (Sender<()>, JoinHandle<Ended>)>,
}

/// A fault's side of its thread.
struct Control {
    began: Sender<Moment>,
    ended_early: Receiver<()>,
}

// === impl Faults ===

impl Faults {
    pub(super) fn inject(&mut self, agent: &mut Agent, number: u32, injection: Injection) -> Result<Moment> {
        if let Injection::Cut(ports, time) = &injection
            && ports.iter().any(|port| port.is_udp)
        {
            agent.show_tunnel_to_netfilter(MAX_TIME.min(*time))?;
        }
        let ((began, has_begun), (end, ended_early)) = (mpsc::channel(), mpsc::channel());
        let (control, socket) = (Control { began, ended_early }, agent.socket());
        let thread = std::thread::spawn(move || {
            let evidence = match injection {
                Injection::Kill(component) => kill_and_wait(component, &control),
                Injection::Pause(component, time) => pause(component, time.min(MAX_TIME), &control),
                Injection::Cut(ports, time) => cut(&format!("fault_{number}"), &ports, time.min(MAX_TIME), &control),
                Injection::Wipe => {
                    control.begin();
                    Agent::new(socket).wipe()
                }
            };
            Ended { at: moment(Instant::now()), evidence: evidence.map_err(|error| format!("{error:#}")) }
        });
        match has_begun.recv() {
            Ok(at) => {
                self.running.insert(number, (end, thread));
                Ok(at)
            }
            Err(_) => Err(anyhow!(joined(thread).evidence.err().unwrap_or_default())),
        }
    }

    /// Those that have ended since the last call.
    pub(super) fn ended(&mut self) -> BTreeMap<u32, Ended> {
        let ended: BTreeMap<_, _> = self
            .running
            .extract_if(.., |_, (_, thread)| thread.is_finished())
            .map(|(number, it)| (number, joined(it.1)))
            .collect();
        if self.running.is_empty() && !ended.is_empty() {
            // `end` reports it if this fails.
            CUTS.delete().ok();
        }
        ended
    }

    /// Ends all at once. Returns what there was to remove.
    pub(super) fn end(&mut self) -> Result<Vec<String>> {
        let threads: Vec<_> = std::mem::take(&mut self.running).into_values().map(|(_, thread)| thread).collect();
        threads.into_iter().for_each(|thread| drop(thread.join()));
        Ok(Vec::from_iter(CUTS.delete()?.then(|| format!("the table {} of nftables", CUTS.table))))
    }
}

fn joined(thread: JoinHandle<Ended>) -> Ended {
    thread.join().unwrap_or_else(|_| Ended { at: moment(Instant::now()), evidence: Err("its thread died".to_owned()) })
}

// === impl Control ===

impl Control {
    fn begin(&self) {
        self.began.send(moment(Instant::now())).ok();
    }

    /// Waits until `is_done`, and returns false if the time is over first.
    fn wait(&self, time: Duration, mut is_done: impl FnMut() -> bool) -> Result<bool> {
        let end = Instant::now() + time;
        while !is_done() {
            let Some(left) = end.checked_duration_since(Instant::now()) else { return Ok(false) };
            ensure!(
                self.ended_early.recv_timeout(left.min(STEP)) == Err(RecvTimeoutError::Timeout),
                "it was ended early"
            );
        }
        Ok(true)
    }
}

/// They are looked up anew for each fault, because they may have restarted since the plan was made.
fn find(component: Component) -> Result<Vec<Pid>> {
    Some(processes::of(component))
        .filter(|found| !found.is_empty())
        .with_context(|| format!("no {component} runs here now"))
}

fn kill_and_wait(component: Component, control: &Control) -> Result<Option<String>> {
    let killed = find(component)?;
    killed.iter().try_for_each(|pid| kill(*pid, Signal::SIGKILL).with_context(|| format!("kill process {pid}")))?;
    control.begin();
    let began = Instant::now();
    let is_back = || processes::of(component).iter().filter(|pid| !killed.contains(pid)).count() >= killed.len();
    ensure!(control.wait(RESTART, is_back)?, "nothing has started the {component} again within {RESTART:?}");
    Ok(Some(format!("a new {component} runs after {:.1} s", began.elapsed().as_secs_f64())))
}

fn pause(component: Component, time: Duration, control: &Control) -> Result<Option<String>> {
    let threads: BTreeSet<Pid> =
        find(component)?.into_iter().map(pause::stop).collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
    control.begin();
    ensure!(
        !control.wait(time, || pause::has_ended(&threads))?,
        "the {component} was killed meanwhile, perhaps by a liveness probe"
    );
    Ok(Some(format!("{} threads of the {component} stood still", threads.len())))
}

fn cut(name: &str, ports: &[Port], time: Duration, control: &Control) -> Result<Option<String>> {
    let ports: Vec<_> =
        ports.iter().map(|&Port { is_udp, port, is_local, peer }| CutPort { is_udp, port, is_local, peer }).collect();
    CUTS.add(name, &ports, SystemTime::now() + time)?;
    control.begin();
    let (waited, dropped) = (control.wait(time, || false), CUTS.end(name)?);
    waited.map(|_| (dropped > 0).then(|| format!("{dropped} packets dropped")))
}

//! Traffic that goes on while hosts change, and what its receivers say about it.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use crate::hosts::WITHIN;
use crate::traffic::peer::{Connection, Peer};

/// Between two packets of the busy flows. A change of programs takes some milliseconds for each pod.
const PAUSE: Duration = Duration::from_millis(20);
/// One new connection in so many of those rounds.
const NEW_EVERY: usize = 10;

/// A way that packets take, or must not take.
#[derive(Clone)]
pub(super) struct Path {
    pub(super) name: &'static str,
    pub(super) from: Arc<Peer>,
    pub(super) to: SocketAddr,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Plain,
    /// A node changes its source, or it comes from outside.
    Translated,
    /// To a server on a node, which answers datagrams from another of its addresses.
    OnlyTcp,
    Forbidden,
}

/// Dropping it ends the traffic.
pub(super) struct Probes {
    all: Vec<Arc<Probe>>,
    threads: Vec<JoinHandle<()>>,
}

struct Probe {
    path: Path,
    rounds: AtomicUsize,
    is_stopped: AtomicBool,
    /// A connection that is silent between the checks.
    idle: Mutex<Option<Connection>>,
    faults: Mutex<Vec<Fault>>,
}

#[derive(Debug)]
pub(super) struct Fault {
    pub(super) path: &'static str,
    pub(super) what: What,
    #[expect(dead_code, reason = "a failure prints it")]
    why: String,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum What {
    OpenConnection(Kind),
    NewConnection,
    Datagram,
    Passed,
}

/// The flows that a probe keeps busy.
struct Flows {
    stream: Connection,
    datagrams: Option<UdpSocket>,
}

// === impl Probes ===

impl Probes {
    /// Waits until each path does what it should, and keeps using it.
    pub(super) fn start(paths: Vec<Path>) -> Result<Self> {
        let mut probes = Self { all: Vec::new(), threads: Vec::new() };
        for path in paths {
            let flows = wait_until(path.name, WITHIN, || match path.kind {
                Kind::Forbidden => is_closed(&path).map(|()| None),
                _ => path.from.gets_an_answer(path.to).and_then(|()| Flows::open(&path)).map(Some),
            })?;
            let idle = flows.as_ref().map(|_| path.from.connect(path.to)).transpose()?;
            let (rounds, is_stopped, faults) = Default::default();
            let probe = Arc::new(Probe { path, rounds, is_stopped, idle: Mutex::new(idle), faults });
            probes.all.push(Arc::clone(&probe));
            probes.threads.push(thread::spawn(move || probe.run(flows)));
        }
        Ok(probes)
    }

    /// Returns what has gone wrong since the last call. Each probe first makes new connections once more, and wakes its idle one.
    pub(super) fn faults(&self) -> Result<Vec<Fault>> {
        let before: Vec<usize> = self.all.iter().map(|probe| probe.rounds.load(Ordering::SeqCst)).collect();
        for (probe, before) in self.all.iter().zip(before) {
            let more = if probe.path.kind == Kind::Forbidden { 1 } else { NEW_EVERY };
            wait_until(&format!("the probe of {} goes on", probe.path.name), WITHIN, || {
                ensure!(probe.rounds.load(Ordering::SeqCst) > before + more, "{:?}", probe.faults.lock());
                Ok(())
            })?;
            probe.wake();
        }
        Ok(self
            .all
            .iter()
            .flat_map(|probe| std::mem::take(&mut *probe.faults.lock().expect("no probe panics")))
            .collect())
    }

    pub(super) fn expect_no_fault(&self, during: &str) -> Result<()> {
        let faults = self.faults()?;
        ensure!(faults.is_empty(), "{} faults during {during}: {:#?}", faults.len(), &faults[..faults.len().min(12)]);
        Ok(())
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        self.all.iter().for_each(|probe| probe.is_stopped.store(true, Ordering::SeqCst));
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

// === impl Probe ===

impl Probe {
    fn run(&self, mut flows: Option<Flows>) {
        let Path { from, to, kind, .. } = &self.path;
        let first_seen_as = flows.as_ref().map(|flows| flows.stream.seen_as);
        while !self.is_stopped.load(Ordering::SeqCst) {
            let round = self.rounds.fetch_add(1, Ordering::SeqCst);
            thread::sleep(PAUSE);
            let Some(flows) = &mut flows else {
                self.note(What::Passed, is_closed(&self.path));
                continue;
            };
            if !self.note(What::OpenConnection(*kind), ping(&flows.stream))
                && let Ok(stream) = from.connect(*to)
            {
                flows.stream = stream;
            }
            self.note(What::Datagram, flows.datagrams.as_ref().map_or(Ok(()), |socket| ping_by_udp(socket, round)));
            if round.is_multiple_of(NEW_EVERY) {
                let is_as_before = |new: Connection| {
                    ensure!(Some(new.seen_as) == first_seen_as, "it is seen as {}, not {first_seen_as:?}", new.seen_as);
                    Ok(())
                };
                self.note(What::NewConnection, from.connect(*to).and_then(is_as_before));
            }
        }
    }

    fn wake(&self) {
        let mut idle = self.idle.lock().expect("no probe panics");
        let Some(connection) = &*idle else { return };
        if !self.note(What::OpenConnection(self.path.kind), ping(connection).context("the idle one")) {
            *idle = self.path.from.connect(self.path.to).ok();
        }
    }

    /// Returns whether all was well.
    fn note(&self, what: What, result: Result<()>) -> bool {
        let fault = result.err().map(|error| Fault { path: self.path.name, what, why: format!("{error:#}") });
        let is_well = fault.is_none();
        self.faults.lock().expect("no probe panics").extend(fault);
        is_well
    }
}

// === impl Flows ===

impl Flows {
    fn open(path: &Path) -> Result<Self> {
        let datagrams = (path.kind != Kind::OnlyTcp).then(|| path.from.udp(path.to)).transpose()?;
        datagrams.iter().try_for_each(|socket| ping_by_udp(socket, usize::MAX))?;
        Ok(Self { stream: path.from.connect(path.to)?, datagrams })
    }
}

fn is_closed(path: &Path) -> Result<()> {
    let failure = path.from.failure(path.to, Duration::from_millis(200))?;
    ensure!(matches!(failure, Some(ErrorKind::TimedOut | ErrorKind::ConnectionRefused)), "it gives {failure:?}");
    Ok(())
}

fn ping(connection: &Connection) -> Result<()> {
    (&connection.stream).write_all(b"x")?;
    Ok((&connection.stream).read_exact(&mut [0])?)
}

/// A late answer to an earlier datagram is skipped.
fn ping_by_udp(socket: &UdpSocket, number: usize) -> Result<()> {
    let (sent, mut back) = (number.to_be_bytes(), [0; size_of::<usize>()]);
    socket.send(&sent)?;
    while socket.recv(&mut back).map(|_| back != sent)? {}
    Ok(())
}

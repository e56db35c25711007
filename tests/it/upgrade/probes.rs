//! Traffic that goes on while nodes change, and what its receivers say about it.

mod path;

use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use testbed::wait_until;

pub(super) use self::path::{Kind, Path};
use self::path::{Stream, ping_by_udp};

/// Between two packets of the busy flows. A change of programs takes some milliseconds for each pod.
const PAUSE: Duration = Duration::from_millis(20);
/// Between two pairs of requests, each of which the agent records.
const PAUSE_OF_HTTP: Duration = Duration::from_millis(100);
/// One new connection in so many of those rounds.
const NEW_EVERY: usize = 10;
const WITHIN: Duration = Duration::from_secs(120);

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
    idle: Mutex<Option<Stream>>,
    faults: Mutex<Vec<Fault>>,
}

#[derive(Debug)]
pub(super) struct Fault {
    pub(super) path: String,
    pub(super) kind: Kind,
    pub(super) what: What,
    why: String,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum What {
    OpenConnection,
    NewConnection,
    /// The server sees a new connection come from another address than the first.
    Source,
    Datagram,
    /// Something forbidden has arrived.
    Passed,
}

/// The flows that a probe keeps busy.
struct Flows {
    stream: Stream,
    seen_as: IpAddr,
    datagrams: Option<UdpSocket>,
}

// === impl Probes ===

impl Probes {
    /// Waits until all paths do what they should, and keeps using them.
    pub(super) fn start(paths: Vec<Path>) -> Result<Self> {
        for path in &paths {
            wait_until(&path.name, WITHIN, || match path.kind {
                Kind::Forbidden => path.is_closed(),
                _ => path.answers().and_then(|()| Flows::open(path)).map(drop),
            })?;
        }
        let mut probes = Self { all: Vec::new(), threads: Vec::new() };
        for path in paths {
            let open = || (path.kind != Kind::Forbidden).then(|| Flows::open(&path)).transpose();
            let busy = open().with_context(|| path.name.clone())?;
            let idle = Mutex::new(open()?.map(|flows| flows.stream));
            let probe = Arc::new(Probe {
                path,
                rounds: AtomicUsize::new(0),
                is_stopped: AtomicBool::new(false),
                idle,
                faults: Mutex::default(),
            });
            probes.all.push(Arc::clone(&probe));
            probes.threads.push(thread::spawn(move || probe.run(busy)));
        }
        Ok(probes)
    }

    /// Fails if something has gone wrong since the last call, and is not excused. Each probe first makes a new connection once
    /// more, and wakes its idle one.
    pub(super) fn expect_only(&self, during: &str, is_excused: impl Fn(&Fault) -> bool) -> Result<()> {
        let before: Vec<usize> = self.all.iter().map(|probe| probe.rounds.load(Ordering::SeqCst)).collect();
        for (probe, before) in self.all.iter().zip(before) {
            let more = if probe.path.kind == Kind::Forbidden { 1 } else { NEW_EVERY };
            wait_until(&format!("the probe of {} goes on", probe.path.name), WITHIN, || {
                ensure!(probe.rounds.load(Ordering::SeqCst) > before + more, "{}", summary(&probe.faults.lock()));
                Ok(())
            })?;
            probe.wake();
        }
        let all = self.all.iter().flat_map(|probe| std::mem::take(&mut *probe.faults.lock()));
        let (excused, others): (Vec<Fault>, Vec<Fault>) = all.partition(is_excused);
        if !excused.is_empty() {
            println!("announced, during {during}:\n{}", summary(&excused));
        }
        ensure!(others.is_empty(), "during {during}:\n{}", summary(&others));
        Ok(())
    }

    pub(super) fn expect_no_fault(&self, during: &str) -> Result<()> {
        self.expect_only(during, |_| false)
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        self.all.iter().for_each(|probe| probe.is_stopped.store(true, Ordering::SeqCst));
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// A line for each path and kind of fault.
fn summary(faults: &[Fault]) -> String {
    let mut lines = String::new();
    for (index, fault) in faults.iter().enumerate() {
        let is_alike = |other: &Fault| other.path == fault.path && other.what == fault.what;
        if !faults[..index].iter().any(is_alike) {
            let count = faults.iter().filter(|other| is_alike(other)).count();
            lines += &format!("  {}: {count} of {:?}, first: {}\n", fault.path, fault.what, fault.why);
        }
    }
    lines
}

// === impl Fault ===

impl Fault {
    /// Whether `causeway prepare-downgrade 0.2.0` names it among the losses of the moment in which that agent starts.
    pub(super) fn is_announced_for_0_2(&self) -> bool {
        match self.what {
            What::OpenConnection | What::NewConnection | What::Datagram => self.kind == Kind::Translated,
            What::Source | What::Passed => false,
        }
    }
}

// === impl Probe ===

impl Probe {
    fn run(&self, mut flows: Option<Flows>) {
        while !self.is_stopped.load(Ordering::SeqCst) {
            let round = self.rounds.fetch_add(1, Ordering::SeqCst);
            thread::sleep(if matches!(self.path.kind, Kind::Http(_)) { PAUSE_OF_HTTP } else { PAUSE });
            match &mut flows {
                Some(flows) => self.use_once(flows, round),
                None => drop(self.note(What::Passed, self.path.is_closed())),
            }
        }
    }

    fn use_once(&self, flows: &mut Flows, round: usize) {
        let pinged = flows.stream.ping();
        self.renew_if_broken(&mut flows.stream, pinged);
        if let Some(socket) = &flows.datagrams {
            self.note(What::Datagram, ping_by_udp(socket, round));
        }
        if round.is_multiple_of(NEW_EVERY)
            && let Some((_, seen_as)) = self.note(What::NewConnection, self.path.connect())
            && seen_as != flows.seen_as
        {
            self.add(What::Source, format!("it is seen as {seen_as}, not {}", flows.seen_as));
        }
    }

    fn wake(&self) {
        if let Some(stream) = &mut *self.idle.lock() {
            let pinged = stream.ping().context("the idle one");
            self.renew_if_broken(stream, pinged);
        }
    }

    fn renew_if_broken(&self, stream: &mut Stream, pinged: Result<()>) {
        if self.note(What::OpenConnection, pinged).is_none()
            && let Ok((new, _)) = self.path.connect()
        {
            *stream = new;
        }
    }

    fn note<T>(&self, what: What, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.add(what, format!("{error:#}"))).ok()
    }

    fn add(&self, what: What, why: String) {
        // To compare it with the agents' logs.
        let why = format!("{why}, noticed at {:.3}", jiff::Timestamp::now());
        self.faults.lock().push(Fault { path: self.path.name.clone(), kind: self.path.kind, what, why });
    }
}

// === impl Flows ===

impl Flows {
    fn open(path: &Path) -> Result<Self> {
        let (mut stream, seen_as) = path.connect()?;
        stream.ping()?;
        let datagrams = path.udp()?;
        datagrams.iter().try_for_each(|socket| ping_by_udp(socket, usize::MAX))?;
        Ok(Self { stream, seen_as, datagrams })
    }
}

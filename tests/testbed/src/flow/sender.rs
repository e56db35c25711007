//! The sending end: numbers at a steady rate, and the answers to them.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::FlowReport;
use super::receiver::{any, with_room};
use crate::{Pod, TimeLimit};

/// How long without an answer until no more is expected: a starved receiver answers late, and what is late is not lost.
const GRACE: Duration = Duration::from_millis(500);
/// Between two datagrams of a sender that is late: what comes in one burst is lost before its receiver runs.
const HURRY: Duration = Duration::from_millis(1);

/// A thread that sends. [`Sender::stop`] ends it.
#[derive(Debug)]
pub struct Sender {
    name: String,
    rate: u32,
    started: Instant,
    /// How many datagrams there are to be: any number until it is stopped.
    until: Arc<AtomicU64>,
    sent: Arc<AtomicU64>,
    thread: std::thread::JoinHandle<Numbers>,
}

/// When each number was sent, and when its answer came.
type Numbers = (BTreeMap<u64, Instant>, BTreeMap<u64, Instant>);

// === impl Sender ===

impl Sender {
    /// Starts `rate` datagrams a second from a pod.
    ///
    /// # Errors
    ///
    /// When its socket cannot be opened.
    pub fn start(name: &str, from: &Pod, target: SocketAddr, rate: u32) -> Result<Self> {
        let local = any(target.is_ipv6(), 0);
        let socket = from.enter(|| UdpSocket::bind(local))?.with_context(|| format!("bind {local}"))?;
        Self::on(name, socket, target, rate)
    }

    /// The same from a socket.
    ///
    /// # Errors
    ///
    /// When its buffer cannot be enlarged.
    pub fn on(name: &str, socket: UdpSocket, target: SocketAddr, rate: u32) -> Result<Self> {
        let socket = with_room(socket)?;
        let until = Arc::new(AtomicU64::new(u64::MAX));
        let sent = Arc::new(AtomicU64::new(0));
        let (end, count) = (Arc::clone(&until), Arc::clone(&sent));
        let started = Instant::now();
        let thread = std::thread::spawn(move || send(&socket, target, rate, &end, &count));
        Ok(Self { name: name.to_owned(), rate, started, until, sent, thread })
    }

    /// Datagrams sent so far.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Lets it send what its rate asks for until now, which a busy machine has kept it from, and ends it.
    ///
    /// # Errors
    ///
    /// When its thread died.
    pub fn stop(self) -> Result<FlowReport> {
        let nominal = (self.started.elapsed().as_secs_f64() * f64::from(self.rate)) as u64;
        self.until.store(nominal, Ordering::Relaxed);
        let (sent, answered) =
            self.thread.join().map_err(|_| anyhow::anyhow!("the sender of flow {} died", self.name))?;
        Ok(FlowReport { name: self.name, nominal, sent, received: BTreeMap::new(), answered })
    }
}

fn send(socket: &UdpSocket, target: SocketAddr, rate: u32, until: &AtomicU64, count: &AtomicU64) -> Numbers {
    let gap = Duration::from_secs(1) / rate.max(1);
    let start = Instant::now();
    let (mut sent, mut answered) = (BTreeMap::new(), BTreeMap::new());
    for number in 0u64.. {
        if number >= until.load(Ordering::Relaxed) {
            break;
        }
        // A datagram that the kernel refuses to take was never on its way.
        if socket.send_to(&number.to_be_bytes(), target).is_ok() {
            sent.insert(number, Instant::now());
            count.store(sent.len() as u64, Ordering::Relaxed);
        }
        let due = start + gap * u32::try_from(number + 1).unwrap_or(u32::MAX);
        collect(socket, target, due.max(Instant::now() + HURRY), &mut answered);
    }
    let (mut before, mut silence) = (answered.len(), TimeLimit::new(GRACE));
    while answered.len() < sent.len() && !silence.is_over() {
        collect(socket, target, Instant::now() + GRACE / 10, &mut answered);
        if answered.len() > before {
            (before, silence) = (answered.len(), TimeLimit::new(GRACE));
        }
    }
    (sent, answered)
}

/// Sleeps until `due`, and takes the answers that have come. Only those that seem to come from where the question went: a
/// service must not show its backend.
///
/// An answer does not wake the thread, because waking is most of what a probe costs. So its time is late by up to one pause.
fn collect(socket: &UdpSocket, target: SocketAddr, due: Instant, answered: &mut BTreeMap<u64, Instant>) {
    std::thread::sleep(due.saturating_duration_since(Instant::now()));
    // Only while it reads: a send must wait for room, or its datagram would not count as lost.
    socket.set_nonblocking(true).expect("it is an open socket");
    let mut buffer = [0; 64];
    // After an ICMP error, the next call takes the rest.
    while let Ok((length, from)) = socket.recv_from(&mut buffer) {
        if let Ok(number) = buffer[..length].try_into()
            && from == target
        {
            answered.insert(u64::from_be_bytes(number), Instant::now());
        }
    }
    socket.set_nonblocking(false).expect("it is an open socket");
}

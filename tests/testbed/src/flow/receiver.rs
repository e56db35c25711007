//! The receiving end: logs each number and sends it back.

use std::collections::BTreeMap;
use std::net::{IpAddr, Shutdown, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::SockRef;

use crate::Pod;
use crate::server::echo_one;

/// How long after the end a datagram may still arrive.
const GRACE: Duration = Duration::from_millis(200);

/// Room for what arrives while a busy machine does not let a thread run: a minute at a hundred datagrams a second.
const ROOM: usize = 8 << 20;

/// A thread that receives. [`Receiver::stop`] ends it.
#[derive(Debug)]
pub struct Receiver {
    stop: Arc<AtomicBool>,
    socket: Arc<UdpSocket>,
    thread: std::thread::JoinHandle<BTreeMap<u64, Instant>>,
}

/// Any address of a family.
pub(super) fn any(ipv6: bool, port: u16) -> SocketAddr {
    SocketAddr::new(if ipv6 { IpAddr::from([0u8; 16]) } else { IpAddr::from([0u8; 4]) }, port)
}

/// The socket with [`ROOM`].
pub(super) fn with_room(socket: UdpSocket) -> Result<UdpSocket> {
    setsockopt(&socket, sockopt::RcvBufForce, &ROOM).context("give a socket room")?;
    Ok(socket)
}

// === impl Receiver ===

impl Receiver {
    /// Listens in a pod.
    ///
    /// # Errors
    ///
    /// When the port is taken.
    pub fn start(pod: &Pod, ipv6: bool, port: u16) -> Result<Self> {
        let listen = any(ipv6, port);
        let socket = pod.enter(|| UdpSocket::bind(listen))?;
        Self::on(socket.with_context(|| format!("listen on {listen} in {}", pod.spec.name))?)
    }

    /// Listens on a socket.
    ///
    /// # Errors
    ///
    /// When its buffer cannot be enlarged.
    pub fn on(socket: UdpSocket) -> Result<Self> {
        let socket = Arc::new(with_room(socket)?);
        let stop = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let socket = Arc::clone(&socket);
            let stop = Arc::clone(&stop);
            move || receive(&socket, &stop)
        });
        Ok(Self { stop, socket, thread })
    }

    /// When each number arrived first.
    ///
    /// # Errors
    ///
    /// When its thread died.
    pub fn stop(self) -> Result<BTreeMap<u64, Instant>> {
        std::thread::sleep(GRACE);
        self.stop.store(true, Ordering::Relaxed);
        // The thread still gets what has arrived, and then ends. Linux reports an error all the same, as the socket is not connected.
        SockRef::from(&*self.socket).shutdown(Shutdown::Read).ok();
        self.thread.join().map_err(|_| anyhow::anyhow!("a receiver died"))
    }
}

fn receive(socket: &UdpSocket, stop: &AtomicBool) -> BTreeMap<u64, Instant> {
    let mut received = BTreeMap::new();
    let mut buffer = [0; 64];
    loop {
        match echo_one(socket, &mut buffer).map(<[u8; 8]>::try_from) {
            Some(Ok(number)) => _ = received.entry(u64::from_be_bytes(number)).or_insert_with(Instant::now),
            None if stop.load(Ordering::Relaxed) => return received,
            _ => {}
        }
    }
}

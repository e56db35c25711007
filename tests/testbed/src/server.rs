//! A server in a pod: TCP connections are told the pod's name, UDP datagrams are sent back; both are counted.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::sys::socket::{MsgFlags, SockaddrStorage, recvfrom, sendto};
use socket2::SockRef;

use crate::Pod;

/// The port that servers listen on.
pub const PORT: u16 = 8080;

/// A running server. Dropping it stops it.
#[derive(Debug)]
pub struct Server {
    connections: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    sockets: Arc<Sockets>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

/// Their threads sleep in the kernel. A demo has a dozen servers, and polling would take a quarter of a core.
#[derive(Debug)]
struct Sockets {
    tcp: TcpListener,
    udp: UdpSocket,
}

impl Server {
    /// Starts a server in a pod.
    ///
    /// # Errors
    ///
    /// When the port is taken.
    pub fn start(pod: &Pod) -> Result<Self> {
        Self::start_in(&pod.netns, &pod.spec.name)
    }

    /// Starts a server in any namespace.
    ///
    /// # Errors
    ///
    /// When the port is taken.
    pub fn start_in(netns: &str, name: &str) -> Result<Self> {
        let sockets = Arc::new(netlink::Namespace::open(netns)?.enter(bind)??);
        let connections = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let accept = std::thread::spawn({
            let sockets = sockets.clone();
            let name = name.to_owned();
            let count = connections.clone();
            let stop = stop.clone();
            move || accept(&sockets.tcp, &name, &count, &stop)
        });
        let echo = std::thread::spawn({
            let sockets = sockets.clone();
            let stop = stop.clone();
            move || echo(&sockets.udp, &stop)
        });
        Ok(Self { connections, stop, sockets, threads: vec![accept, echo] })
    }

    /// Connections accepted so far.
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // This wakes both threads. For the UDP socket, which is not connected, Linux reports an error all the same.
        SockRef::from(&self.sockets.tcp).shutdown(Shutdown::Read).ok();
        SockRef::from(&self.sockets.udp).shutdown(Shutdown::Read).ok();
        for thread in self.threads.drain(..) {
            // A server that died has printed why.
            thread.join().ok();
        }
    }
}

/// Serves in the calling process's namespace until it is killed, waiting for the port while another holds it.
///
/// # Errors
///
/// When the port cannot be bound within ten seconds.
pub fn serve(name: &str) -> Result<()> {
    let Sockets { tcp, udp } = crate::wait_until("the port is free", Duration::from_secs(10), bind)?;
    let (count, stop) = (AtomicU64::new(0), Arc::new(AtomicBool::new(false)));
    let stopped = Arc::clone(&stop);
    std::thread::spawn(move || echo(&udp, &stopped));
    accept(&tcp, name, &count, &stop);
    Ok(())
}

/// Connects from a pod and reads the name of who answers.
///
/// # Errors
///
/// When the connection is refused, resets, or does not answer in time.
pub fn ask(from: &Pod, to: SocketAddr, within: Duration) -> Result<String> {
    from.enter(|| {
        let mut stream = TcpStream::connect_timeout(&to, within).with_context(|| format!("connect to {to}"))?;
        stream.set_read_timeout(Some(within))?;
        let mut name = String::new();
        stream.read_to_string(&mut name).with_context(|| format!("read the answer of {to}"))?;
        if name.is_empty() {
            bail!("{to} answers nothing");
        }
        Ok(name.trim_end().to_owned())
    })?
}

fn bind() -> Result<Sockets> {
    // An unspecified IPv6 socket takes both families.
    let any = SocketAddr::from((IpAddr::from(Ipv6Addr::UNSPECIFIED), PORT));
    let tcp = TcpListener::bind(any).context("listen on TCP")?;
    let udp = UdpSocket::bind(any).context("listen on UDP")?;
    Ok(Sockets { tcp, udp })
}

fn accept(listener: &TcpListener, name: &str, count: &AtomicU64, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        match listener.accept() {
            Ok((mut stream, _)) => {
                count.fetch_add(1, Ordering::Relaxed);
                // A client that has gone away wants no answer.
                stream.write_all(format!("{name}\n").as_bytes()).ok();
            }
            // Such as a lack of file descriptors, which may pass.
            Err(_) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
}

fn echo(socket: &UdpSocket, stop: &AtomicBool) {
    let mut buffer = vec![0; 1 << 16];
    while !stop.load(Ordering::Relaxed) {
        echo_one(socket, &mut buffer);
    }
}

/// Waits for a datagram, sends it back, and returns it. `None` after an error, or once the socket is shut down.
pub(crate) fn echo_one<'a>(socket: &UdpSocket, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
    // After a shutdown the kernel names no sender, on which the standard library's `recv_from` may panic.
    let (length, sender) = recvfrom::<SockaddrStorage>(socket.as_raw_fd(), buffer).ok()?;
    let datagram = &buffer[..length];
    // What cannot be answered is counted as unanswered at the other end.
    sendto(socket.as_raw_fd(), datagram, &sender?, MsgFlags::empty()).ok();
    Some(datagram)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_that_is_shut_down_gives_what_it_has_and_then_nothing() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        client.send_to(b"one", server.local_addr().unwrap()).unwrap();
        server.peek(&mut [0]).unwrap();
        SockRef::from(&server).shutdown(Shutdown::Read).ok();
        let mut buffer = [0; 8];
        assert_eq!(echo_one(&server, &mut buffer), Some(&b"one"[..]));
        assert_eq!(echo_one(&server, &mut buffer), None);
        assert_eq!(client.recv(&mut buffer).unwrap(), 3);
    }
}

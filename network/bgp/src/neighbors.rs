//! Finds the router at the other end of a device, for a peer without a number.
//!
//! It is whoever sends router advertisements there, or answers a ping to all routers. We send advertisements too, because that
//! is how FRR and switches find us. They name no prefix and no default route, so a host that hears them changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6};
use std::num::NonZeroU32;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ALL_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);
const ECHO_REPLY: u8 = 129;
const ADVERTISEMENT: [u8; 16] = [134, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
const ECHO_REQUEST: [u8; 8] = [128, 0, 0, 0, 0, 179, 0, 0];
/// The shortest that RFC 4861 allows between advertisements.
const INTERVAL: Duration = Duration::from_secs(3);
/// A router that was silent for this long may be replaced by another.
const SILENCE: Duration = Duration::from_secs(10);

pub(crate) struct Neighbors {
    /// By the index of the device.
    pub(crate) found: watch::Sender<BTreeMap<u32, Ipv6Addr>>,
    tasks: BTreeMap<u32, JoinSet<()>>,
}

impl Neighbors {
    pub(crate) fn new() -> Self {
        Self { found: watch::Sender::default(), tasks: BTreeMap::new() }
    }

    pub(crate) fn search(&mut self, devices: &BTreeSet<u32>) {
        self.tasks.retain(|device, _| devices.contains(device));
        self.found.send_if_modified(|found| found.extract_if(.., |device, _| !devices.contains(device)).count() > 0);
        for &device in devices {
            let found = self.found.clone();
            self.tasks.entry(device).or_insert_with(|| {
                JoinSet::from_iter([async move {
                    loop {
                        let Err(error) = search(device, &found).await;
                        tracing::warn!(%error, device, "cannot look for a router; will retry");
                        runtime::sleep(SILENCE).await;
                    }
                }])
            });
        }
    }
}

async fn search(device: u32, found: &watch::Sender<BTreeMap<u32, Ipv6Addr>>) -> io::Result<std::convert::Infallible> {
    let socket = Socket::new(Domain::IPV6, Type::RAW.nonblocking(), Some(Protocol::ICMPV6))?;
    socket.bind_device_by_index_v6(NonZeroU32::new(device))?;
    socket.set_multicast_hops_v6(255)?;
    socket.set_multicast_loop_v6(false)?;
    // A raw socket takes the same calls as one for UDP. The kernel fills in the checksums.
    let socket = UdpSocket::from_std(socket.into())?;
    let (mut send_at, mut heard, mut bytes) = (runtime::now(), None, [0; 8]);
    loop {
        tokio::select! {
            () = runtime::sleep_until(Some(send_at)) => {
                for (message, to) in [(&ADVERTISEMENT[..], ALL_NODES), (&ECHO_REQUEST, ALL_ROUTERS)] {
                    // It fails while the device has no address yet.
                    let _ = socket.send_to(message, SocketAddrV6::new(to, 0, 0, device)).await;
                }
                send_at = runtime::now() + INTERVAL;
            }
            received = socket.recv_from(&mut bytes) => {
                let (_, SocketAddr::V6(from)) = received? else { continue };
                let (ip, now) = (*from.ip(), runtime::now());
                let is_router = bytes[0] == ADVERTISEMENT[0] || (bytes[0] == ECHO_REPLY && bytes[4..] == ECHO_REQUEST[4..]);
                if is_router && ip.is_unicast_link_local() && heard.is_none_or(|(known, at)| known == ip || now > at + SILENCE) {
                    heard = Some((ip, now));
                    found.send_if_modified(|found| found.insert(device, ip) != Some(ip));
                }
            }
        }
    }
}

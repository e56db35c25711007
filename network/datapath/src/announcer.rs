//! Answers ARP requests and neighbour solicitations for addresses that the host does not have.
//!
//! A process does this and no eBPF program, so that a node falls silent when its agent can no longer hold the addresses.

mod frames;

use crate::sys;
use nix::{
    net::if_::InterfaceFlags,
    sys::socket::{LinkAddr, bind},
};
use socket2::{Domain, SockFilter, Socket, Type};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read},
    net::{IpAddr, Ipv6Addr},
    os::fd::AsRawFd,
};
use tokio::io::{Interest, unix::AsyncFd};

/// Classic BPF that takes only ICMPv6 of type 135, so that other traffic is not copied to us.
const SOLICITATIONS: [SockFilter; 6] = [
    SockFilter::new(0x30, 0, 0, 20),
    SockFilter::new(0x15, 0, 3, 58),
    SockFilter::new(0x30, 0, 0, 54),
    SockFilter::new(0x15, 0, 1, 135),
    SockFilter::new(0x06, 0, 0, 128),
    SockFilter::new(0x06, 0, 0, 0),
];

/// A device with a carrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Device(LinkAddr);

/// Speaks for addresses at one device, until it is dropped.
pub struct Announcer {
    device: Device,
    mac: [u8; 6],
    arp: AsyncFd<Socket>,
    ndp: AsyncFd<Socket>,
    /// An IPv6 address has a socket that holds its multicast group.
    addresses: BTreeMap<IpAddr, Option<Socket>>,
}

impl Device {
    /// All of them, by name.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn all() -> io::Result<BTreeMap<String, Self>> {
        let running = nix::ifaddrs::getifaddrs()?.filter(|found| found.flags.contains(InterfaceFlags::IFF_RUNNING));
        Ok(running.filter_map(|found| Some((found.interface_name, Self(*found.address?.as_link_addr()?)))).collect())
    }
}

impl Announcer {
    /// # Errors
    /// The kernel's refusal, such as without `CAP_NET_RAW`.
    pub fn open(device: Device) -> io::Result<Self> {
        let open = |ethertype: [u8; 2]| {
            let protocol = i32::from(u16::from_ne_bytes(ethertype)).into();
            let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), Some(protocol))?;
            bind(socket.as_raw_fd(), &device.0)?;
            sys::readable(socket)
        };
        let (arp, ndp) = (open(frames::ARP)?, open(frames::IPV6)?);
        ndp.get_ref().attach_filter(&SOLICITATIONS)?;
        Ok(Self { device, mac: device.0.addr().unwrap_or_default(), arp, ndp, addresses: BTreeMap::new() })
    }

    #[must_use]
    pub fn device(&self) -> Device {
        self.device
    }

    /// Speaks for these addresses from now on. Neighbours are told of the new ones, so that they forget an earlier node.
    ///
    /// # Errors
    /// The kernel's refusal; the next call goes on.
    pub fn set(&mut self, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
        self.addresses.retain(|ip, _| addresses.contains(ip));
        for ip in addresses {
            if !self.addresses.contains_key(ip) {
                let group = if let IpAddr::V6(ip) = ip { Some(self.join_group(*ip)?) } else { None };
                self.socket(*ip).send(&frames::announcement(self.mac, *ip))?;
                self.addresses.insert(*ip, group);
            }
        }
        Ok(())
    }

    /// Answers until the future is dropped.
    pub async fn serve(&self) {
        tokio::join!(self.answer(&self.arp), self.answer(&self.ndp));
    }

    async fn answer(&self, socket: &AsyncFd<Socket>) {
        let mut frame = [0; 128];
        loop {
            // A device that goes down is reported once. A neighbour asks again if it gets no answer.
            let len = socket.async_io(Interest::READABLE, |mut socket| socket.read(&mut frame)).await.unwrap_or(0);
            if let Some(answer) = frames::answer(&frame[..len], self.mac, |ip| self.addresses.contains_key(&ip)) {
                let _ = socket.get_ref().send(&answer);
            }
            tokio::task::yield_now().await;
        }
    }

    fn socket(&self, ip: IpAddr) -> &Socket {
        if ip.is_ipv4() { self.arp.get_ref() } else { self.ndp.get_ref() }
    }

    /// Switches and network cards deliver solicitations only to members of the address's group.
    fn join_group(&self, ip: Ipv6Addr) -> io::Result<Socket> {
        let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | ip.segments()[6], ip.segments()[7]);
        let socket = Socket::new(Domain::IPV6, Type::DGRAM, None)?;
        socket.join_multicast_v6(&group, self.device.0.ifindex() as u32)?;
        Ok(socket)
    }
}

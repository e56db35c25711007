//! Makes the node answer ARP requests and neighbour solicitations for addresses that it does not have.
//!
//! The programs at its devices answer, but only for the time that the agent last gave them. So they go on during a restart,
//! and fall silent when another node may have taken the addresses over.

mod frames;

use crate::{
    Error, MapId, addr, conntrack,
    kernel::{KernelError, Pinned},
    load, plan,
};
use ebpf_abi::{ConfigCell, Plain};
use nix::{
    net::if_::InterfaceFlags,
    sys::socket::{LinkAddr, MsgFlags, sendto},
};
use socket2::{Domain, Socket, Type};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    io,
    net::{IpAddr, Ipv6Addr},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    time::Duration,
};

/// An Ethernet device with a carrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Device {
    index: u32,
    mac: [u8; 6],
    link: LinkAddr,
}

/// Speaks for addresses. Dropping it changes nothing but the membership in multicast groups.
pub struct Announcer {
    kernel: Pinned,
    /// It only sends.
    socket: Socket,
    /// Whether the map has the keys of `announced` and no others.
    is_written: bool,
    /// An IPv6 address has a socket that holds its multicast group.
    announced: HashMap<(Device, IpAddr), Option<Socket>>,
}

/// Why addresses are not announced.
#[derive(Debug, thiserror::Error)]
pub enum AnnounceError {
    #[error(transparent)]
    Map(#[from] KernelError),
    #[error("tell the neighbours of {0}")]
    Send(IpAddr, #[source] io::Error),
}

/// The time for which the programs answer.
pub struct Term(PathBuf);

impl Device {
    /// All of them, by name.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn all() -> io::Result<BTreeMap<String, Self>> {
        let of = |link: LinkAddr| {
            let mac = link.addr().filter(|_| link.hatype() == libc::ARPHRD_ETHER)?;
            Some(Self { index: link.ifindex() as u32, mac, link })
        };
        let running = nix::ifaddrs::getifaddrs()?.filter(|found| found.flags.contains(InterfaceFlags::IFF_RUNNING));
        Ok(running.filter_map(|found| Some((found.interface_name, of(*found.address?.as_link_addr()?)?))).collect())
    }

    /// Tells the neighbours, so that they forget an earlier node.
    fn claim(self, socket: &Socket, ip: IpAddr) -> io::Result<Option<Socket>> {
        let group = if let IpAddr::V6(ip) = ip { Some(self.join_group(ip)?) } else { None };
        sendto(socket.as_raw_fd(), &frames::announcement(self.mac, ip), &self.link, MsgFlags::empty())?;
        Ok(group)
    }

    /// Switches and network cards deliver solicitations only to members of the address's group.
    fn join_group(self, ip: Ipv6Addr) -> io::Result<Socket> {
        let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | ip.segments()[6], ip.segments()[7]);
        let socket = Socket::new(Domain::IPV6, Type::DGRAM, None)?;
        socket.join_multicast_v6(&group, self.index)?;
        Ok(socket)
    }
}

impl Announcer {
    /// # Errors
    /// The kernel's refusal, such as without `CAP_NET_RAW`.
    pub fn open(bpf_root: &Path) -> io::Result<Self> {
        let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)?;
        Ok(Self { kernel: Pinned::new(bpf_root), is_written: false, announced: HashMap::new(), socket })
    }

    /// Speaks for these addresses from now on.
    ///
    /// # Errors
    /// The kernel's refusal; the next call goes on.
    pub fn set(&mut self, wanted: &HashSet<(Device, IpAddr)>) -> Result<(), AnnounceError> {
        if !self.is_written || self.announced.keys().copied().collect::<HashSet<_>>() != *wanted {
            let row = |(device, ip): &(Device, IpAddr)| {
                (addr::at_device(device.index, *ip).as_bytes().to_vec(), [&device.mac[..], &[0; 2]].concat())
            };
            self.is_written = false;
            plan::replace(&mut self.kernel, MapId::Announced, &wanted.iter().map(row).collect())?;
            self.is_written = true;
        }
        self.announced.retain(|place, _| wanted.contains(place));
        for (device, ip) in wanted {
            if !self.announced.contains_key(&(*device, *ip)) {
                let group = device.claim(&self.socket, *ip).map_err(|source| AnnounceError::Send(*ip, source))?;
                self.announced.insert((*device, *ip), group);
            }
        }
        Ok(())
    }
}

impl Term {
    #[must_use]
    pub fn new(bpf_root: &Path) -> Self {
        Self(bpf_root.to_owned())
    }

    /// Lets the programs answer for this time from now on.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn extend(&self, time: Duration) -> Result<(), Error> {
        let now = conntrack::now().map_err(Error::Clock)?;
        // The present tick may be nearly over.
        let until = now.tick + 1 + ebpf_abi::ticks(time.as_secs(), now.hz);
        load::set_cell(&self.0, ConfigCell::AnnouncesUntil, until.into())
    }
}

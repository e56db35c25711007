//! Notices that somebody has removed routing rules, routes or IPsec's state from the kernel, as network managers do when they start,
//! or has changed the node's addresses.

use std::io;

use anyhow::{Context, Result};
use datapath::Encryption as Kind;
use netlink_packet_core::NetlinkBuffer;
use netlink_sys::protocols::{NETLINK_ROUTE, NETLINK_XFRM};
use netlink_sys::{Socket, SocketAddr};

// From linux/rtnetlink.h: the addresses, routes and rules of both families.
const ROUTE_GROUPS: &[u32] = &[5, 7, 8, 9, 11, 19];
const ADDRESS_CHANGES: [u16; 2] = [20, 21];
/// In the header of an address. Each pod's device has one whose scope is not this.
const GLOBAL_SCOPE: u8 = 0;
const SCOPE_OFFSET: usize = 3;
const DELETE_ROUTE: u16 = 25;
const DELETE_RULE: u16 = 33;
/// What a route's header has in place of a table above 255, such as ours.
const WIDE_TABLE: u8 = 252;
const TABLE_OFFSET: usize = 4;
// From linux/xfrm.h: states and policies, and the messages that delete one or all of them.
const XFRM_GROUPS: &[u32] = &[3, 4];
const XFRM_DELETES: [u16; 4] = [17, 20, 28, 29];

/// Messages that are read at one time.
const MOST: usize = 4096;

pub(crate) struct Removals {
    socket: Socket,
    kind: Kind,
}

impl Removals {
    pub(crate) fn watch(kind: Kind) -> Result<Self> {
        let (protocol, groups) = match kind {
            Kind::Wireguard => (NETLINK_ROUTE, ROUTE_GROUPS),
            Kind::Ipsec => (NETLINK_XFRM, XFRM_GROUPS),
        };
        let open = || {
            let mut socket = Socket::new(protocol)?;
            socket.bind(&SocketAddr::new(0, 0))?;
            groups.iter().try_for_each(|group| socket.add_membership(*group))?;
            socket.set_non_blocking(true)?;
            io::Result::Ok(socket)
        };
        Ok(Self { socket: open().context("watch the kernel's routes and states")?, kind })
    }

    /// Whether there may have been any since the last call. Our own count too.
    pub(crate) fn take(&mut self) -> bool {
        let mut has_any = false;
        for _ in 0..MOST {
            match self.socket.recv_from_full() {
                Ok((message, _)) => has_any |= self.is_removal(&message),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return has_any,
                // The socket has overflowed.
                Err(_) => has_any = true,
            }
        }
        true
    }

    fn is_removal(&self, message: &[u8]) -> bool {
        let Ok(message) = NetlinkBuffer::new_checked(message) else { return false };
        let number = message.message_type();
        let table = message.payload().get(TABLE_OFFSET).copied();
        match self.kind {
            Kind::Wireguard if ADDRESS_CHANGES.contains(&number) => {
                message.payload().get(SCOPE_OFFSET) == Some(&GLOBAL_SCOPE)
            }
            Kind::Wireguard => number == DELETE_RULE || (number == DELETE_ROUTE && table == Some(WIDE_TABLE)),
            Kind::Ipsec => XFRM_DELETES.contains(&number),
        }
    }
}

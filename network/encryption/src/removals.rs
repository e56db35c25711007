//! Notices that somebody has removed routing rules, routes or IPsec's state from the kernel, as network managers do when they start,
//! or has changed the node's addresses.

use std::io;

use anyhow::{Context, Result};
use datapath::Encryption as Kind;
use libc::{NETLINK_ROUTE, NETLINK_XFRM};
use netlink_packet_core::NetlinkBuffer;
use netlink_sys::{Socket, SocketAddr};

// From linux/rtnetlink.h: the links, and the addresses, routes and rules of both families.
const ROUTE_GROUPS: &[u32] = &[1, 5, 7, 8, 9, 11, 19];
const ADDRESS_CHANGES: [u16; 2] = [20, 21];
/// In the header of an address. Each pod's device has one whose scope is not this.
const GLOBAL_SCOPE: u8 = 0;
const SCOPE_OFFSET: usize = 3;
const NEW_LINK: u16 = 16;
/// In the header of a link: the type of those without a link layer, such as ours.
const NO_LINK_LAYER: [u8; 2] = 0xfffe_u16.to_ne_bytes();
const LINK_TYPE: std::ops::Range<usize> = 2..4;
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
    routes: Socket,
    xfrm: Option<Socket>,
}

impl Removals {
    pub(crate) fn watch(kind: Kind) -> Result<Self> {
        let routes = listen(NETLINK_ROUTE, ROUTE_GROUPS).context("watch the kernel's routes")?;
        let xfrm = (kind == Kind::Ipsec).then(|| listen(NETLINK_XFRM, XFRM_GROUPS));
        Ok(Self { routes, xfrm: xfrm.transpose().context("watch the kernel's states of IPsec")? })
    }

    /// Whether there may have been any since the last call. Our own count too.
    pub(crate) fn take(&self) -> bool {
        let has_lost_states =
            self.xfrm.as_ref().is_some_and(|socket| has_any(socket, |number, _| XFRM_DELETES.contains(&number)));
        has_any(&self.routes, changes_routing) || has_lost_states
    }
}

fn listen(protocol: i32, groups: &[u32]) -> io::Result<Socket> {
    let socket = Socket::new(protocol)?;
    socket.bind(&SocketAddr::new(0, 0))?;
    groups.iter().try_for_each(|group| socket.add_membership(*group))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Reads all messages. `counts` gets the type and the payload of each.
fn has_any(socket: &Socket, counts: fn(u16, &[u8]) -> bool) -> bool {
    let mut has_any = false;
    for _ in 0..MOST {
        match socket.recv_from_full() {
            Ok((bytes, _)) => {
                let message = NetlinkBuffer::new_checked(&bytes);
                has_any |= message.is_ok_and(|message| counts(message.message_type(), message.payload()));
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return has_any,
            // The socket has overflowed.
            Err(_) => has_any = true,
        }
    }
    true
}

fn changes_routing(number: u16, payload: &[u8]) -> bool {
    match number {
        DELETE_RULE => true,
        // The routes of IPv4 go without a message when their link goes down.
        NEW_LINK => payload.get(LINK_TYPE) == Some(&NO_LINK_LAYER),
        DELETE_ROUTE => payload.get(TABLE_OFFSET) == Some(&WIDE_TABLE),
        _ => ADDRESS_CHANGES.contains(&number) && payload.get(SCOPE_OFFSET) == Some(&GLOBAL_SCOPE),
    }
}

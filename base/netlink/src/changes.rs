//! Watches for changes of links, addresses, routes and routing rules.

use crate::{Error, Result, link::as_link, route::as_routes};
use libc::NETLINK_ROUTE;
use netlink_packet_core::{NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage as Message;
use netlink_sys::{Socket, SocketAddr};
use std::{
    io,
    os::fd::{AsRawFd, RawFd},
};

/// `RTNLGRP_LINK`, and the groups of addresses, routes and rules of both families.
const GROUPS: [u32; 7] = [1, 5, 7, 8, 9, 11, 19];
/// Datagrams read at one time.
const MOST: usize = 4096;

/// Reports every change in the network namespace of the thread that opened it. Its socket is readable when there is one.
pub struct NetworkChanges(Socket);

/// What has changed.
#[derive(Debug, PartialEq, Eq)]
pub enum NetworkChange {
    /// The link of this name.
    Link(String),
    /// An address of the link with this index.
    Address(u32),
    /// A route through it. Those of [`crate::Netlink::ensure_node_route`] are not reported.
    Route(u32),
    /// A rule, or anything: messages were lost.
    Other,
}

impl NetworkChanges {
    /// # Errors
    /// [`Error::Open`] when the kernel refuses.
    pub fn open() -> Result<Self> {
        let socket = Socket::new(NETLINK_ROUTE).map_err(Error::Open)?;
        socket.bind(&SocketAddr::new(0, 0)).map_err(Error::Open)?;
        GROUPS.into_iter().try_for_each(|group| socket.add_membership(group)).map_err(Error::Open)?;
        socket.set_nonblocking(true).map_err(Error::Open)?;
        Ok(Self(socket))
    }

    /// Reads the pending messages. Also returns whether there are no more.
    pub fn take(&mut self) -> (Vec<NetworkChange>, bool) {
        let mut changes = Vec::new();
        for _ in 0..MOST {
            match self.0.recv_from_full() {
                Ok((datagram, _)) => changes.extend(read(&datagram)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return (changes, true),
                // An overflow of the socket; the kernel reports it once.
                Err(_) => changes.push(NetworkChange::Other),
            }
        }
        (changes, false)
    }
}

/// The kernel sends each of these messages by itself.
fn read(datagram: &[u8]) -> Vec<NetworkChange> {
    let Ok(NetlinkPayload::InnerMessage(message)) = NetlinkMessage::deserialize(datagram).map(|it| it.payload) else {
        return vec![NetworkChange::Other];
    };
    match message {
        Message::NewLink(link) | Message::DelLink(link) => {
            as_link(Message::NewLink(link)).map(|link| NetworkChange::Link(link.name)).into_iter().collect()
        }
        Message::NewAddress(address) | Message::DelAddress(address) => {
            vec![NetworkChange::Address(address.header.index)]
        }
        Message::NewRoute(route) | Message::DelRoute(route) => {
            let routes = as_routes(route).into_iter().filter(|row| !row.is_node_route());
            routes.map(|row| NetworkChange::Route(row.route.link)).collect()
        }
        _ => vec![NetworkChange::Other],
    }
}

impl AsRawFd for NetworkChanges {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

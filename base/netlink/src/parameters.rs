//! Watches for changes of devices' IPv4 parameters.

use crate::{Error, Result};
use libc::NETLINK_ROUTE;
use netlink_sys::{Socket, SocketAddr};
use nix::net::if_::if_indextoname;
use std::{
    collections::BTreeSet,
    io,
    os::fd::{AsRawFd, RawFd},
};

/// `RTNLGRP_IPV4_NETCONF`: forwarding, rp_filter and a few others.
const GROUP: u32 = 24;
/// Datagrams read at one time: more are there only while somebody changes parameters without end.
const MOST: usize = 4096;
/// Length of the header of a netlink message, and of the `netconfmsg` behind it.
const HEADERS: usize = 20;
/// `NETCONFA_IFINDEX`.
const INDEX: u16 = 1;
/// `NETCONFA_IFINDEX_ALL`: the parameters of `all`.
const ALL: i32 = -1;

/// Reports every change in the network namespace of the thread that opened it, whoever makes it. Its socket is readable
/// when there is a change.
pub struct ParameterChanges(Socket);

/// The devices whose parameters have changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangedDevices {
    /// Their names; `all` for the parameters of that name.
    pub names: BTreeSet<String>,
    /// Whether messages were lost, so that any other device may have changed, too.
    pub is_incomplete: bool,
}

impl ParameterChanges {
    /// # Errors
    /// [`Error::Open`] when the kernel refuses.
    pub fn open() -> Result<Self> {
        let socket = Socket::new(NETLINK_ROUTE).map_err(Error::Open)?;
        socket.bind(&SocketAddr::new(0, 0)).map_err(Error::Open)?;
        socket.add_membership(GROUP).map_err(Error::Open)?;
        socket.set_nonblocking(true).map_err(Error::Open)?;
        Ok(Self(socket))
    }

    /// Reads all pending messages: what has changed since the last call. A device that is gone again is left out.
    pub fn take(&mut self) -> ChangedDevices {
        let mut changed = ChangedDevices::default();
        for _ in 0..MOST {
            match self.0.recv_from_full() {
                Ok((datagram, _)) => changed.names.extend(devices(&datagram).filter_map(name)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return changed,
                // An overflow of the socket; the kernel reports it once.
                Err(_) => changed.is_incomplete = true,
            }
        }
        changed.is_incomplete = true;
        changed
    }
}

fn name(index: i32) -> Option<String> {
    match index {
        ALL => Some("all".to_owned()),
        // The parameters of `default` concern only devices that do not exist yet.
        ..0 => None,
        index => if_indextoname(index.unsigned_abs()).ok()?.into_string().ok(),
    }
}

/// The index of the device of each message in a datagram.
fn devices(datagram: &[u8]) -> impl Iterator<Item = i32> {
    let mut rest = datagram;
    std::iter::from_fn(move || {
        let length = u32::from_ne_bytes(*rest.first_chunk()?) as usize;
        let message = rest.get(..length).filter(|_| length >= HEADERS)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(index(&message[HEADERS..]))
    })
    .flatten()
}

/// Finds the attribute with the index.
fn index(mut attributes: &[u8]) -> Option<i32> {
    loop {
        let length = usize::from(u16::from_ne_bytes(*attributes.first_chunk()?));
        let kind = u16::from_ne_bytes(*attributes.get(2..)?.first_chunk()?);
        if kind == INDEX {
            return Some(i32::from_ne_bytes(*attributes.get(4..)?.first_chunk()?));
        }
        attributes = attributes.get(length.max(4).next_multiple_of(4)..)?;
    }
}

impl AsRawFd for ParameterChanges {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message with attributes of four bytes.
    fn message(attributes: &[(u16, i32)]) -> Vec<u8> {
        let length = (HEADERS + 8 * attributes.len()) as u32;
        let mut message = length.to_ne_bytes().to_vec();
        message.resize(HEADERS, 0);
        for (kind, value) in attributes {
            message.extend([8u16.to_ne_bytes(), kind.to_ne_bytes()].concat());
            message.extend(value.to_ne_bytes());
        }
        message
    }

    #[test]
    fn each_message_names_its_device() {
        let datagram = [message(&[(1, 7), (2, 1)]), message(&[(3, 1), (1, -1)])].concat();
        assert_eq!(devices(&datagram).collect::<Vec<_>>(), [7, -1]);
        assert_eq!((name(ALL).as_deref(), name(-2)), (Some("all"), None));
    }

    #[test]
    fn a_damaged_message_names_none() {
        let whole = message(&[(2, 1), (1, 7)]);
        for end in 0..whole.len() {
            assert_eq!(devices(&whole[..end]).count(), 0, "{end} bytes");
        }
        for byte in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[byte] ^= 0xff;
            assert!(devices(&damaged).count() <= 1, "byte {byte}");
        }
    }
}

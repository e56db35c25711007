//! The messages of nftables. The numbers are those of `linux/netfilter/nf_tables.h`.
//!
//! The crates for nftables need a C library or the program `nft`, and the agent has neither.

use std::io;

use libc::NETLINK_NETFILTER;
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REQUEST, NLMSG_ERROR, NetlinkBuffer, NlasIterator,
};
use netlink_sys::Socket;

use crate::{Error, Result};

const SUBSYSTEM: u8 = 10;
const BATCH: [u16; 2] = [16, 17];
const NEW_TABLE: u8 = 0;
const DELETE_TABLE: u8 = 2;
const NEW_CHAIN: u8 = 3;
const NEW_RULE: u8 = 6;
const DELETE_RULE: u8 = 8;
const NEW_OBJECT: u8 = 18;
const GET_OBJECT: u8 = 19;
const OBJECT_COUNTER: u32 = 1;
const FAMILY_INET: u8 = 1;

pub(crate) const PREROUTING: u32 = 0;
pub(crate) const INPUT: u32 = 1;
pub(crate) const OUTPUT: u32 = 3;
/// Before connection tracking.
const RAW: i32 = -300;

pub(crate) const REGISTER: u32 = 1;
pub(crate) const META_L4PROTO: u32 = 16;
pub(crate) const NETWORK_HEADER: u32 = 1;
pub(crate) const TRANSPORT_HEADER: u32 = 2;
pub(crate) const EQUAL: u32 = 0;
pub(crate) const UNEQUAL: u32 = 1;
pub(crate) const LESS: u32 = 2;
pub(crate) const AT_LEAST: u32 = 5;

/// A kind of message, and its attributes.
pub(crate) type Message = (u8, Vec<u8>);

/// The name of a table of the family `inet` in the calling thread's namespace.
#[derive(Clone, Copy)]
pub(crate) struct Table<'a>(pub(crate) &'a str);

impl Table<'_> {
    /// The messages that make a chain with these rules alone.
    pub(crate) fn chain(self, name: &str, hook: u32, rules: &[Vec<u8>]) -> Vec<Message> {
        let (table, hook) = (text(1, self.0), nested(4, &[number(1, hook), number(2, RAW as u32)]));
        let in_chain = [table.clone(), text(2, name)].concat();
        let mut messages = vec![
            (NEW_TABLE, table.clone()),
            (NEW_CHAIN, [table, text(3, name), hook, text(7, "filter")].concat()),
            (DELETE_RULE, in_chain.clone()),
        ];
        let rule = |rule| (NEW_RULE, [in_chain.clone(), nested(4, std::slice::from_ref(rule))].concat());
        messages.extend(rules.iter().map(rule));
        messages
    }

    /// The messages that make a counter, for [`count`].
    pub(crate) fn counter(self, name: &str) -> Vec<Message> {
        vec![(NEW_TABLE, text(1, self.0)), (NEW_OBJECT, [self.counter_name(name), nested(4, &[])].concat())]
    }

    fn counter_name(self, name: &str) -> Vec<u8> {
        [text(1, self.0), text(2, name), number(3, OBJECT_COUNTER)].concat()
    }

    /// The packets that a counter has counted.
    pub(crate) fn counted(self, name: &str) -> Result<u64> {
        let read = || {
            let socket = Socket::new(NETLINK_NETFILTER)?;
            socket.send(&frame(kind(GET_OBJECT), 0, FAMILY_INET, &self.counter_name(name)), 0)?;
            let answer = receive(&socket)?;
            let packets = answer.get(4..).and_then(|attributes| find(&find(attributes, 4)?, 2)?.try_into().ok());
            packets.map(u64::from_be_bytes).ok_or_else(|| io::Error::other("the answer has no count"))
        };
        read().map_err(|source| self.failed("read", source))
    }

    /// Deletes it, and returns whether the kernel had it.
    pub(crate) fn delete(self) -> Result<bool> {
        match self.commit("delete", &[(DELETE_TABLE, text(1, self.0))]) {
            Err(error) if error.is_not_found() || error.is_unsupported() => Ok(false),
            Err(Error::Request { source, .. }) if source.raw_os_error() == Some(libc::EPROTONOSUPPORT) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Sends the messages as one transaction.
    pub(crate) fn commit(self, operation: &'static str, messages: &[Message]) -> Result<()> {
        send(messages).map_err(|source| self.failed(operation, source))
    }

    fn failed(self, operation: &'static str, source: io::Error) -> Error {
        Error::Request { operation, object: format!("the table {} of nftables", self.0), source }
    }
}

fn send(messages: &[Message]) -> io::Result<()> {
    let [begin, end] = BATCH.map(|kind| frame(kind, 0, 0, &[]));
    // An answer for each message would overflow the socket's buffer. Errors are answered anyway, and come first.
    let body = (1..).zip(messages).flat_map(|(place, (message, attributes))| {
        let flags = if [DELETE_TABLE, DELETE_RULE].contains(message) { 0 } else { NLM_F_CREATE | NLM_F_APPEND };
        frame(kind(*message), flags | if place == messages.len() { NLM_F_ACK } else { 0 }, FAMILY_INET, attributes)
    });
    let socket = Socket::new(NETLINK_NETFILTER)?;
    socket.send(&[begin, body.collect(), end].concat(), 0)?;
    receive(&socket).map(drop)
}

fn kind(message: u8) -> u16 {
    u16::from_be_bytes([SUBSYSTEM, message])
}

fn frame(kind: u16, flags: u16, family: u8, attributes: &[u8]) -> Vec<u8> {
    let mut bytes = [&[0; 16][..], &[family, 0, 0, SUBSYSTEM], attributes].concat();
    let length = bytes.len() as u32;
    let mut header = NetlinkBuffer::new(&mut bytes);
    header.set_length(length);
    header.set_message_type(kind);
    header.set_flags(NLM_F_REQUEST | flags);
    bytes
}

/// The payload of the next answer.
fn receive(socket: &Socket) -> io::Result<Vec<u8>> {
    let (datagram, _) = socket.recv_from_full()?;
    let answer = NetlinkBuffer::new_checked(&datagram[..]).map_err(io::Error::other)?;
    let code = answer.payload().first_chunk().map_or(0, |code| i32::from_ne_bytes(*code));
    if answer.message_type() == NLMSG_ERROR && code < 0 {
        return Err(io::Error::from_raw_os_error(-code));
    }
    Ok(answer.payload().to_vec())
}

fn find(attributes: &[u8], kind: u16) -> Option<Vec<u8>> {
    NlasIterator::new(attributes).flatten().find(|it| it.kind() == kind).map(|it| it.value().to_vec())
}

pub(crate) fn payload(header: u32, offset: u32, length: u32) -> Vec<u8> {
    expression("payload", &[number(1, REGISTER), number(2, header), number(3, offset), number(4, length)])
}

pub(crate) fn count(counter: &str) -> Vec<u8> {
    expression("objref", &[number(1, OBJECT_COUNTER), text(2, counter)])
}

pub(crate) fn drop_packet() -> Vec<u8> {
    expression("immediate", &[number(1, 0), nested(2, &[nested(2, &[number(1, 0)])])])
}

pub(crate) fn meta(key: u32) -> Vec<u8> {
    expression("meta", &[number(1, REGISTER), number(2, key)])
}

/// Compares the register under a mask.
pub(crate) fn masked(value: u32, mask: u32) -> Vec<u8> {
    let operands =
        [number(1, REGISTER), number(2, REGISTER), number(3, 4), data(4, &mask.to_ne_bytes()), data(5, &[0; 4])];
    [expression("bitwise", &operands), compare(EQUAL, &value.to_ne_bytes())].concat()
}

pub(crate) fn compare(operator: u32, value: &[u8]) -> Vec<u8> {
    expression("cmp", &[number(1, REGISTER), number(2, operator), data(3, value)])
}

pub(crate) fn expression(name: &str, operands: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[text(1, name), nested(2, operands)])
}

fn data(kind: u16, value: &[u8]) -> Vec<u8> {
    nested(kind, &[attribute(1, value)])
}

fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | libc::NLA_F_NESTED as u16, &attributes.concat())
}

fn text(kind: u16, text: &str) -> Vec<u8> {
    attribute(kind, &[text.as_bytes(), &[0]].concat())
}

pub(crate) fn number(kind: u16, number: u32) -> Vec<u8> {
    attribute(kind, &number.to_be_bytes())
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

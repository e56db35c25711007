//! A table of nftables with two kinds of rules about marks. The numbers are those of `linux/netfilter/nf_tables.h`.
//!
//! The crates for nftables need a C library or the program `nft`, and the agent has neither.

use std::io;
use std::ops::Range;

use netlink_packet_core::{NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REQUEST, NLMSG_ERROR, NetlinkBuffer};
use netlink_sys::{Socket, protocols::NETLINK_NETFILTER};

use crate::{Error, Result};

const SUBSYSTEM: u8 = 10;
const BATCH: [u16; 2] = [16, 17];
const NEW_TABLE: u8 = 0;
const DELETE_TABLE: u8 = 2;
const NEW_CHAIN: u8 = 3;
const NEW_RULE: u8 = 6;
const DELETE_RULE: u8 = 8;
const FAMILY_INET: u8 = 1;

const PREROUTING: u32 = 0;
const INPUT: u32 = 1;
const OUTPUT: u32 = 3;
/// Before connection tracking.
const RAW: i32 = -300;

const REGISTER: u32 = 1;
const META_MARK: u32 = 3;
const META_IIFNAME: u32 = 6;
const META_L4PROTO: u32 = 16;
const EQUAL: u32 = 0;
const UNEQUAL: u32 = 1;
const LESS: u32 = 2;
const AT_LEAST: u32 = 5;

/// A kind of message, and its attributes.
type Message = (u8, Vec<u8>);

/// A table of the family `inet` in the calling thread's namespace. Every change is one transaction.
pub struct MarkRules<'a> {
    pub table: &'a str,
}

impl MarkRules<'_> {
    /// Exempts the packets that have `mark` under `mask` from connection tracking.
    ///
    /// # Errors
    /// [`Error::Request`], also when the kernel lacks nftables or connection tracking.
    pub fn set_untracked(&self, mark: u32, mask: u32) -> Result<()> {
        let rule = [meta(META_MARK), masked(mark, mask), expression("notrack", &[])].concat();
        let chains = [("prerouting", PREROUTING), ("output", OUTPUT)].map(|(name, hook)| self.chain(name, hook, &rule));
        self.commit("add", &chains.concat())
    }

    /// Drops TCP segments to these ports that are for a socket with `mark` under `mask`, unless they come by `device`.
    ///
    /// # Errors
    /// As above.
    pub fn set_hidden(&self, mark: u32, mask: u32, ports: Range<u16>, device: &str) -> Result<()> {
        let mut name = device.as_bytes().to_vec();
        name.resize(libc::IFNAMSIZ, 0);
        let destination_port = [number(1, REGISTER), number(2, 2), number(3, 2), number(4, 2)];
        let drop = [number(1, 0), nested(2, &[nested(2, &[number(1, 0)])])];
        let rule = [
            [meta(META_L4PROTO), compare(EQUAL, &[libc::IPPROTO_TCP as u8]), expression("payload", &destination_port)],
            [
                compare(AT_LEAST, &ports.start.to_be_bytes()),
                compare(LESS, &ports.end.to_be_bytes()),
                meta(META_IIFNAME),
            ],
            [compare(UNEQUAL, &name), expression("socket", &[number(1, 1), number(2, REGISTER)]), masked(mark, mask)],
        ];
        self.commit(
            "add",
            &self.chain("input", INPUT, &[rule.concat().concat(), expression("immediate", &drop)].concat()),
        )
    }

    /// Deletes the table, if the kernel has it.
    ///
    /// # Errors
    /// [`Error::Request`].
    pub fn delete(&self) -> Result<()> {
        match self.commit("delete", &[(DELETE_TABLE, text(1, self.table))]) {
            Err(error) if error.is_not_found() || error.is_unsupported() => Ok(()),
            Err(Error::Request { source, .. }) if source.raw_os_error() == Some(libc::EPROTONOSUPPORT) => Ok(()),
            other => other,
        }
    }

    /// The messages that make a chain with this rule alone.
    fn chain(&self, name: &str, hook: u32, expressions: &[u8]) -> Vec<Message> {
        let (table, hook) = (text(1, self.table), nested(4, &[number(1, hook), number(2, RAW as u32)]));
        let in_chain = [table.clone(), text(2, name)].concat();
        vec![
            (NEW_TABLE, table.clone()),
            (NEW_CHAIN, [table, text(3, name), hook, text(7, "filter")].concat()),
            (DELETE_RULE, in_chain.clone()),
            (NEW_RULE, [in_chain, nested(4, &[expressions.to_vec()])].concat()),
        ]
    }

    fn commit(&self, operation: &'static str, messages: &[Message]) -> Result<()> {
        let object = format!("the table {} of nftables", self.table);
        send(messages).map_err(|source| Error::Request { operation, object, source })
    }
}

fn send(messages: &[Message]) -> io::Result<()> {
    let frame = |kind: u16, flags: u16, family: u8, attributes: &[u8]| {
        let mut bytes = [&[0; 16][..], &[family, 0, 0, SUBSYSTEM], attributes].concat();
        let length = bytes.len() as u32;
        let mut header = NetlinkBuffer::new(&mut bytes);
        header.set_length(length);
        header.set_message_type(kind);
        header.set_flags(NLM_F_REQUEST | flags);
        bytes
    };
    let [begin, end] = BATCH.map(|kind| frame(kind, 0, 0, &[]));
    let body = messages.iter().flat_map(|(kind, attributes)| {
        let flags = if [DELETE_TABLE, DELETE_RULE].contains(kind) { 0 } else { NLM_F_CREATE | NLM_F_APPEND };
        frame(u16::from_be_bytes([SUBSYSTEM, *kind]), NLM_F_ACK | flags, FAMILY_INET, attributes)
    });
    let socket = Socket::new(NETLINK_NETFILTER)?;
    socket.send(&[begin, body.collect(), end].concat(), 0)?;
    // Each message is answered in a datagram of its own. An error of the whole comes first.
    for _ in messages {
        let (datagram, _) = socket.recv_from_full()?;
        let answer = NetlinkBuffer::new_checked(&datagram[..]).map_err(io::Error::other)?;
        let code = answer.payload().first_chunk().map_or(0, |code| i32::from_ne_bytes(*code));
        if answer.message_type() == NLMSG_ERROR && code < 0 {
            return Err(io::Error::from_raw_os_error(-code));
        }
    }
    Ok(())
}

fn meta(key: u32) -> Vec<u8> {
    expression("meta", &[number(1, REGISTER), number(2, key)])
}

/// Compares the register under a mask.
fn masked(value: u32, mask: u32) -> Vec<u8> {
    let operands =
        [number(1, REGISTER), number(2, REGISTER), number(3, 4), data(4, &mask.to_ne_bytes()), data(5, &[0; 4])];
    [expression("bitwise", &operands), compare(EQUAL, &value.to_ne_bytes())].concat()
}

fn compare(operator: u32, value: &[u8]) -> Vec<u8> {
    expression("cmp", &[number(1, REGISTER), number(2, operator), data(3, value)])
}

fn expression(name: &str, operands: &[Vec<u8>]) -> Vec<u8> {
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

fn number(kind: u16, number: u32) -> Vec<u8> {
    attribute(kind, &number.to_be_bytes())
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

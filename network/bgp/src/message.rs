//! The messages of BGP, as far as a session needs them.
//!
//! The library reads and writes their parts. What an error in one means for the session is decided here, by RFC 4271 section 6
//! and RFC 7606.

mod incoming_update;
mod notification;
mod open;
mod outgoing_update;

use netgauze_bgp_pkt::BgpMessage;
use netgauze_iana::address_family::AddressType;
use netgauze_parse_utils::WritablePdu;

pub(crate) use self::incoming_update::{Path, Update};
pub(crate) use self::notification::Notification;
pub(crate) use self::open::{Open, Restart};
pub(crate) use self::outgoing_update::{Attributes, Encoder};
use crate::peer::Afi;

const HEADER: usize = 19;
const MAX_LENGTH: usize = 4096;
/// Stands for an AS number that needs four bytes, where there are only two.
const AS_TRANS: u16 = 23456;

#[derive(Debug, PartialEq)]
pub(crate) enum Message {
    Open(Open),
    Update(Update),
    Notification(Notification),
    Keepalive,
    /// `None` for a family or a purpose that we have not offered.
    Refresh(Option<Afi>),
}

/// What both sides must have agreed on to understand an UPDATE.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Dialect {
    pub(crate) has_wide_asns: bool,
    pub(crate) is_internal: bool,
}

/// The first message and its length; `None` if more bytes are needed.
pub(crate) fn decode(bytes: &[u8], dialect: Dialect) -> Result<Option<(Message, usize)>, Notification> {
    let Some(&[ref marker @ .., high, low, kind]) = bytes.first_chunk::<HEADER>() else { return Ok(None) };
    if *marker != [0xff; 16] {
        return Err(Notification::new(1, 1));
    }
    let lengths = match kind {
        1 => 29..=MAX_LENGTH,
        2 => 23..=MAX_LENGTH,
        3 => 21..=MAX_LENGTH,
        4 => HEADER..=HEADER,
        5 => 23..=MAX_LENGTH,
        _ => return Err(Notification::new(1, 3).with_data(&[kind])),
    };
    let length = usize::from(u16::from_be_bytes([high, low]));
    if !lengths.contains(&length) {
        return Err(Notification::new(1, 2).with_data(&[high, low]));
    }
    let Some(body) = bytes.get(HEADER..length) else { return Ok(None) };
    let message = match (kind, body) {
        (1, _) => Message::Open(Open::decode(body)?),
        (2, _) => Message::Update(Update::decode(body, dialect)?),
        (3, [code, subcode, data @ ..]) => Message::Notification(Notification::new(*code, *subcode).with_data(data)),
        (5, [0, 1, 0, 1]) => Message::Refresh(Some(Afi::Ipv4)),
        (5, [0, 2, 0, 1]) => Message::Refresh(Some(Afi::Ipv6)),
        (5, _) => Message::Refresh(None),
        _ => Message::Keepalive,
    };
    Ok(Some((message, length)))
}

pub(crate) fn keepalive() -> Vec<u8> {
    encode(&BgpMessage::KeepAlive)
}

fn encode(message: &BgpMessage) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(message.len());
    message.write(&mut bytes).expect("our messages are within the limit");
    bytes
}

fn address_type(afi: Afi) -> AddressType {
    if afi == Afi::Ipv4 { AddressType::Ipv4Unicast } else { AddressType::Ipv6Unicast }
}

fn afi_of(kind: AddressType) -> Option<Afi> {
    Afi::ALL.into_iter().find(|afi| address_type(*afi) == kind)
}

#[cfg(test)]
pub(crate) mod tests;

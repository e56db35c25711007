//! Warns about objects of a listing that cannot be decoded, with a name by which an operator can find them.
//!
//! Hosts have links and routes of many kinds, and newer kernels describe them in ways that our decoder does not know. One
//! of them says nothing about the others.

use std::{collections::BTreeSet, net::IpAddr, sync::Mutex};

use netlink_packet_core::{DecodeError, NlaBuffer, NlasIterator, parse_ip, parse_string};

/// Message types of the kernel, as they stand in listings.
const LINK: u16 = 16;
const ADDRESS: u16 = 20;
const ROUTE: u16 = 24;
const NEIGHBOUR: u16 = 28;

/// Names that are remembered. A host with more of them gets some warnings again.
const MOST: usize = 4096;

/// What a warning was written about.
static TOLD: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Warns that an object was left out; once for each.
pub(crate) fn leave_out(operation: &str, kind: u16, payload: &[u8], error: &DecodeError) {
    let object = name(kind, payload);
    let mut told = TOLD.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    if told.len() >= MOST {
        told.clear();
    }
    if told.insert(object.clone()) {
        tracing::warn!(%object, %error, "{operation}: left out, because it cannot be decoded");
    }
}

fn name(kind: u16, payload: &[u8]) -> String {
    let number = |at: usize| {
        let bytes = payload.get(at..at + 4).and_then(|bytes| <[u8; 4]>::try_from(bytes).ok());
        bytes.map_or(0, u32::from_ne_bytes)
    };
    let address = |header: usize, kind: u16| {
        let ip: Option<IpAddr> = attribute(payload, header, kind).and_then(|bytes| parse_ip(&bytes).ok());
        ip.map_or_else(|| "?".to_owned(), |ip| ip.to_string())
    };
    match kind {
        LINK => match attribute(payload, 16, 3).and_then(|bytes| parse_string(&bytes).ok()) {
            Some(name) => format!("link {name}"),
            None => format!("link {}", number(4)),
        },
        ADDRESS => format!("address {} of link {}", address(8, 1), number(4)),
        ROUTE => format!("route to {}/{}", address(12, 1), payload.get(1).copied().unwrap_or_default()),
        NEIGHBOUR => format!("neighbour {} on link {}", address(12, 1), number(4)),
        other => format!("message of type {other}"),
    }
}

/// An attribute behind a header of this length.
fn attribute(payload: &[u8], header: usize, kind: u16) -> Option<Vec<u8>> {
    let attributes = NlasIterator::new(payload.get(header..)?);
    let found = attributes.map_while(Result::ok).find(|attribute: &NlaBuffer<&[u8]>| attribute.kind() == kind);
    found.map(|attribute| attribute.value().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A header of zeros but for the fourth byte, which the index begins with, and an attribute.
    fn message(header: usize, kind: u8, value: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; header];
        bytes[4] = 7;
        bytes.extend([value.len() as u8 + 4, 0, kind, 0]);
        bytes.extend(value);
        bytes
    }

    #[test]
    fn objects_are_named_as_far_as_they_can_be_read() {
        assert_eq!(name(LINK, &message(16, 3, b"odd0\0")), "link odd0");
        assert_eq!(name(LINK, &message(16, 9, b"")), "link 7");
        assert_eq!(name(ADDRESS, &message(8, 1, &[10, 0, 0, 1])), "address 10.0.0.1 of link 7");
        assert_eq!(name(ROUTE, &message(12, 1, &[10, 0, 0, 0])), "route to 10.0.0.0/0");
        assert_eq!(name(NEIGHBOUR, &message(12, 1, &[1])), "neighbour ? on link 7");
        assert_eq!(name(LINK, &[]), "link 0");
        assert_eq!(name(99, &[]), "message of type 99");
    }
}

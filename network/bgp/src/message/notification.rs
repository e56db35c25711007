//! NOTIFICATION. It is kept as numbers, because a peer may send any, and the library knows only some.

use std::fmt;

use super::HEADER;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Notification {
    pub(crate) code: u8,
    pub(crate) subcode: u8,
    pub(crate) data: Vec<u8>,
}

impl Notification {
    pub(crate) const BAD_PEER_AS: Self = Self::new(2, 2);
    pub(crate) const BAD_IDENTIFIER: Self = Self::new(2, 3);
    pub(crate) const UNSUPPORTED_CAPABILITY: Self = Self::new(2, 7);
    pub(crate) const HOLD_TIMER_EXPIRED: Self = Self::new(4, 0);
    pub(crate) const TOO_MANY_PREFIXES: Self = Self::new(6, 1);
    pub(crate) const SHUTDOWN: Self = Self::new(6, 2);
    pub(crate) const DECONFIGURED: Self = Self::new(6, 3);
    pub(crate) const RECONFIGURED: Self = Self::new(6, 6);
    pub(crate) const COLLISION: Self = Self::new(6, 7);
    pub(crate) const BFD_DOWN: Self = Self::new(6, 10);

    pub(crate) const fn new(code: u8, subcode: u8) -> Self {
        Self { code, subcode, data: Vec::new() }
    }

    /// Keeps at most what the longest message of a shutdown needs (RFC 9003).
    pub(crate) fn with_data(self, data: &[u8]) -> Self {
        Self { data: data[..data.len().min(256)].to_vec(), ..self }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let length = ((HEADER + 2 + self.data.len()) as u16).to_be_bytes();
        [&[0xff; 16][..], &length, &[3, self.code, self.subcode], &self.data].concat()
    }

    /// What to do if the peer has sent it.
    pub(crate) fn advice(&self) -> &'static str {
        match (self.code, self.subcode) {
            (2, 2) => "; the router expects another AS number than localASN",
            (2, 3) => "; give this node a routerID in a CiliumBGPNodeConfigOverride",
            (2, 6) => "; raise holdTimeSeconds",
            (2, 7) => "; compare the families of both sides",
            (6, 1) => "; raise the router's limit, or aggregate addresses",
            (6, 3 | 5) => "; check that the router has this node's address as a neighbor",
            _ => "",
        }
    }
}

impl fmt::Display for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match (self.code, self.subcode) {
            (1, _) => "bad message header",
            (2, 1) => "unsupported version",
            (2, 2) => "bad peer AS",
            (2, 3) => "bad BGP identifier",
            (2, 6) => "unacceptable hold time",
            (2, 7) => "unsupported capability",
            (2, _) => "bad OPEN message",
            (3, _) => "bad UPDATE message",
            (4, _) => "hold timer expired",
            (5, _) => "unexpected message",
            (6, 1) => "too many prefixes",
            (6, 2) => "administrative shutdown",
            (6, 3) => "peer de-configured",
            (6, 4) => "administrative reset",
            (6, 5) => "connection rejected",
            (6, 6) => "configuration change",
            (6, 7) => "connection collision",
            (6, 8) => "out of resources",
            (6, 9) => "hard reset",
            (6, 10) => "BFD down",
            (6, _) => "cease",
            (8, _) => "send hold timer expired",
            _ => "unknown error",
        };
        write!(f, "{name} ({}/{})", self.code, self.subcode)?;
        match (self.code, self.subcode, &self.data[..]) {
            (6, 2 | 4, [_, text @ ..]) if !text.is_empty() => write!(f, " {:?}", String::from_utf8_lossy(text)),
            _ => Ok(()),
        }
    }
}

//! Session affinity: the backend that a client had last.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr6, layout};

/// A client of a frontend.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AffinityKey {
    /// IPv4 addresses are mapped into IPv6.
    pub client: Addr6,
    pub rev_nat: u16,
    pub pad: u16,
}
layout!(AffinityKey, 20, 4);

#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AffinityEntry {
    pub backend_id: u32,
    /// Conntrack tick of the client's last new connection.
    pub last_used: u32,
}
layout!(AffinityEntry, 8, 4);

/// Says that a backend still takes new connections of a frontend. The backend's own row cannot, because frontends share it.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AffinityMatch {
    pub backend_id: u32,
    pub rev_nat: u16,
    /// A [`crate::ServiceScope`].
    pub scope: u8,
    pub pad: u8,
}
layout!(AffinityMatch, 8, 4);

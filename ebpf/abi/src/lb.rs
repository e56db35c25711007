//! Services, their backends, and the reverse translation of replies.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, layout};

/// A frontend or one of its slots.
///
/// Rules: slot 0 is the frontend itself; slots `1..=count` name one backend each. Every frontend
/// address also has a row with port, proto and slot 0: "this address has frontends".
/// What no frontend of a ClusterIP claims is dropped.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ServiceKey<A> {
    pub addr: A,
    pub port: u16,
    pub slot: u16,
    pub proto: u8,
    /// A [`ServiceScope`].
    pub scope: u8,
    pub pad: u16,
}

pub type Service4Key = ServiceKey<Addr4>;
pub type Service6Key = ServiceKey<Addr6>;
layout!(Service4Key, 12, 4);
layout!(Service6Key, 24, 4);

/// Whom the rows of a frontend serve.
pub struct ServiceScope;

impl ServiceScope {
    /// The node's pods and processes.
    pub const CLUSTER: u8 = 0;
    /// Whoever sends to one of the node's devices.
    pub const OUTSIDE: u8 = 1;
    /// The pods that a local redirect skips.
    pub const SKIPPED: u8 = 2;
}

/// Bits of slot 0.
pub struct ServiceFlags;

impl ServiceFlags {
    /// One of a Service's `externalIPs`.
    pub const EXTERNAL_IP: u16 = 1;
    /// Only clients in the map `source_ranges` are served.
    pub const SOURCE_RANGES: u16 = 1 << 1;
    /// There are no slots, but other nodes have backends.
    pub const BACKENDS_ELSEWHERE: u16 = 1 << 2;
    /// In the row of an address: it is no ClusterIP, so its other ports are left alone.
    pub const SHARED_ADDRESS: u16 = 1 << 3;
    /// The map `maglev` selects the backend.
    pub const MAGLEV: u16 = 1 << 4;
    /// Backends on other nodes answer the client directly.
    pub const DIRECT_RETURN: u16 = 1 << 5;
    /// The source ranges contain no address of this node, so its processes are not served.
    pub const EXCLUDES_NODE: u16 = 1 << 6;
    /// A loopback address: pods are not served.
    pub const NODE_ONLY: u16 = 1 << 7;
    /// A pod's host port or a local redirect, which the node's processes get beside kube-proxy too.
    pub const BESIDE_KUBE_PROXY: u16 = 1 << 8;
    /// Clients in the map `source_ranges` are served by the rows of [`ServiceScope::SKIPPED`].
    pub const SKIPS_CLIENTS: u16 = 1 << 9;
}

/// Slot 0: `count`, `rev_nat`, `flags` and [`Self::affinity_secs`]. Other slots: `backend_id`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServiceEntry {
    pub backend_id: u32,
    pub count: u16,
    pub rev_nat: u16,
    /// [`ServiceFlags`].
    pub flags: u16,
    pub pad: u16,
}
layout!(ServiceEntry, 12, 4);

impl ServiceEntry {
    /// The timeout of session affinity. Slot 0 has it in place of a backend.
    #[inline(always)]
    #[must_use]
    pub const fn affinity_secs(&self) -> Option<u32> {
        if self.backend_id == 0 { None } else { Some(self.backend_id) }
    }
}

/// Cilium's backend states.
pub struct BackendState;

impl BackendState {
    pub const ACTIVE: u8 = 0;
    /// Keeps its existing flows, but gets no new ones.
    pub const TERMINATING: u8 = 1;
    pub const QUARANTINED: u8 = 2;
    pub const MAINTENANCE: u8 = 3;
}

/// Where a translated packet goes.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backend<A> {
    pub addr: A,
    pub port: u16,
    pub proto: u8,
    /// [`BackendState`].
    pub state: u8,
}
layout!(Backend<Addr4>, 8, 4);
layout!(Backend<Addr6>, 20, 4);

/// The address and port that replace the source of a reply.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReverseNat<A> {
    pub addr: A,
    pub port: u16,
    pub pad: u16,
}
layout!(ReverseNat<Addr4>, 8, 4);
layout!(ReverseNat<Addr6>, 20, 4);

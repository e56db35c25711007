//! Which map an operation means.

use crate::version;
use ebpf_abi::{MapSpec, maps};
use std::fmt;

/// A map of the datapath: one of the pinned ones, or one policy set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MapId {
    Ifaces,
    Endpoints4,
    Endpoints6,
    Ipcache4,
    Ipcache6,
    IpcacheLpm4,
    IpcacheLpm6,
    /// The outer map: policy set id to set.
    Policy,
    /// The rows of one policy set.
    PolicySet(u32),
    Ct4,
    Ct6,
    CtAny4,
    CtAny6,
    Services4,
    Services6,
    Backends4,
    Backends6,
    ReverseNat4,
    ReverseNat6,
    Affinity,
    AffinityMatch,
    SourceRanges,
    NoMasquerade,
    Fragments,
    Nat4,
    Nat6,
    NatAny4,
    NatAny6,
    Sockets,
    Uplinks,
    Sources,
    SourceRules,
    Announced,
    Maglev,
    Tunnels,
    Egress,
    EncryptionPeers,
    EncryptedRanges,
    Auth,
    Bandwidth,
    XdpDevices,
    PodNamespaces,
    FlowCache4,
    FlowCache6,
    CacheCounts,
    Generations,
    Metrics,
    Config,
}

/// A key and a value as bytes.
pub type Pair = (Vec<u8>, Vec<u8>);

impl MapId {
    /// The maps of flows, which the programs write: TCP and the other protocols of IPv4, then those of IPv6.
    pub const CONNTRACK: [Self; 4] = [Self::Ct4, Self::CtAny4, Self::Ct6, Self::CtAny6];
    /// Likewise those of translated flows.
    pub const NAT: [Self; 4] = [Self::Nat4, Self::NatAny4, Self::Nat6, Self::NatAny6];

    /// The maps that grow with the backends of Services.
    pub const OF_SERVICES: [Self; 6] =
        [Self::Backends4, Self::Backends6, Self::AffinityMatch, Self::SourceRanges, Self::Services4, Self::Services6];

    /// The pinned maps whose rows come and go. Caches, which are full in normal use, are left out.
    pub const BOUNDED: [Self; 35] = [
        Self::Ifaces,
        Self::Endpoints4,
        Self::Endpoints6,
        Self::Ipcache4,
        Self::Ipcache6,
        Self::IpcacheLpm4,
        Self::IpcacheLpm6,
        Self::Policy,
        Self::Ct4,
        Self::Ct6,
        Self::CtAny4,
        Self::CtAny6,
        Self::Services4,
        Self::Services6,
        Self::Backends4,
        Self::Backends6,
        Self::ReverseNat4,
        Self::ReverseNat6,
        Self::AffinityMatch,
        Self::SourceRanges,
        Self::NoMasquerade,
        Self::Nat4,
        Self::Nat6,
        Self::NatAny4,
        Self::NatAny6,
        Self::Uplinks,
        Self::Sources,
        Self::SourceRules,
        Self::Announced,
        Self::Maglev,
        Self::Tunnels,
        Self::Egress,
        Self::EncryptionPeers,
        Self::EncryptedRanges,
        Self::Auth,
    ];

    /// The layout.
    pub fn spec(self) -> &'static MapSpec {
        match self {
            Self::Ifaces => &maps::IFACES,
            Self::Endpoints4 => &maps::ENDPOINTS4,
            Self::Endpoints6 => &maps::ENDPOINTS6,
            Self::Ipcache4 => &maps::IPCACHE4,
            Self::Ipcache6 => &maps::IPCACHE6,
            Self::IpcacheLpm4 => &maps::IPCACHE_LPM4,
            Self::IpcacheLpm6 => &maps::IPCACHE_LPM6,
            Self::Policy => &maps::POLICY,
            Self::PolicySet(_) => &maps::POLICY_SET,
            Self::Ct4 => version::conntrack_map(&maps::CT4),
            Self::Ct6 => version::conntrack_map(&maps::CT6),
            Self::CtAny4 => version::conntrack_map(&maps::CT_ANY4),
            Self::CtAny6 => version::conntrack_map(&maps::CT_ANY6),
            Self::Services4 => &maps::SERVICES4,
            Self::Services6 => &maps::SERVICES6,
            Self::Backends4 => &maps::BACKENDS4,
            Self::Backends6 => &maps::BACKENDS6,
            Self::ReverseNat4 => &maps::REVERSE_NAT4,
            Self::ReverseNat6 => &maps::REVERSE_NAT6,
            Self::Affinity => &maps::AFFINITY,
            Self::AffinityMatch => &maps::AFFINITY_MATCH,
            Self::SourceRanges => &maps::SOURCE_RANGES,
            Self::NoMasquerade => &maps::NO_MASQUERADE,
            Self::Fragments => &maps::FRAGMENTS,
            Self::Nat4 => &maps::NAT4,
            Self::Nat6 => &maps::NAT6,
            Self::NatAny4 => &maps::NAT_ANY4,
            Self::NatAny6 => &maps::NAT_ANY6,
            Self::Sockets => &maps::SOCKETS,
            Self::Uplinks => &maps::UPLINKS,
            Self::Sources => &maps::SOURCES,
            Self::SourceRules => &maps::SOURCE_RULES,
            Self::Announced => &maps::ANNOUNCED,
            Self::Maglev => &maps::MAGLEV,
            Self::Tunnels => &maps::TUNNELS,
            Self::Egress => &maps::EGRESS,
            Self::EncryptionPeers => &maps::ENCRYPTION_PEERS,
            Self::EncryptedRanges => &maps::ENCRYPTED_RANGES,
            Self::Auth => &maps::AUTH,
            Self::Bandwidth => &maps::BANDWIDTH,
            Self::XdpDevices => &maps::XDP_DEVICES,
            Self::PodNamespaces => &maps::POD_NAMESPACES,
            Self::FlowCache4 => &maps::FLOW_CACHE4,
            Self::FlowCache6 => &maps::FLOW_CACHE6,
            Self::CacheCounts => &maps::CACHE_COUNTS,
            Self::Generations => &maps::GENERATIONS,
            Self::Metrics => &maps::METRICS,
            Self::Config => &maps::CONFIG,
        }
    }

    /// Whether a map of flows is one of IPv4.
    pub(crate) fn has_ipv4_flows(self) -> bool {
        self.key_len() == size_of::<ebpf_abi::Ct4Key>()
    }

    pub(crate) fn key_len(self) -> usize {
        self.spec().key as usize
    }

    pub(crate) fn value_len(self) -> usize {
        self.spec().value as usize
    }
}

impl fmt::Display for MapId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PolicySet(set) => write!(f, "policy set {set}"),
            other => f.write_str(other.spec().name),
        }
    }
}

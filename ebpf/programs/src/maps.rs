//! The maps. Their layouts are in `ebpf_abi::maps`.
//!
//! A pointer to a value stays readable while a program runs, but not true to its key: the kernel gives the memory of a
//! replaced, deleted or evicted row to the next row of the same map at once. So programs copy what they need right after
//! the lookup. A pod's row is used for longer, and is compared with its key after the last use. Entries of flows are
//! written in place, and only the least recently used ones lose their memory.

use crate::{
    family::{V4, V6},
    packet::Packet,
    tunnel::Paths,
};
use aya_ebpf::{
    btf_maps::{Array, HashMap, HashOfMaps, LpmTrie, LruHashMap, PerCpuArray, RingBuf},
    macros::btf_map,
};
use ebpf_abi::{
    Addr4, Addr6, AffinityEntry, AffinityKey, AffinityMatch, Announced, AtDevice, Backend, Bandwidth, CacheCounts,
    CacheSet, ConfigCell, Counter, CtEntry, CtKey, EarlyFragment, EgressEntry, EgressKey, EncryptionPeer, Endpoint,
    Event, FragmentEntry, FragmentKey, GatewayFlow, Generations, IpcacheEntry, Listed, METRIC_CELLS, MaglevKey,
    MaglevPart, NatEntry, PolicyEntry, PolicyKey, Proof, ReverseNat, Service4Key, Service6Key, ServiceEntry, SocketKey,
    Uplink, maps::*,
};

/// A hash map that only user space writes.
pub type ReadHash<K, V, const MAX: usize> = HashMap<K, V, MAX, HASH_RO>;
pub type Endpoints<A> = ReadHash<A, Endpoint, ENDPOINTS_MAX>;
pub type Ipcache<A> = ReadHash<A, IpcacheEntry, IPCACHE_MAX>;
pub type IpcacheLpm<A> = LpmTrie<A, IpcacheEntry, IPCACHE_LPM_MAX, HASH_RO>;
pub type PolicySet = LpmTrie<PolicyKey, PolicyEntry, POLICY_MAX, HASH_RO>;
pub type Flows<A, V> = LruHashMap<CtKey<A>, V, FLOWS_MAX>;
pub type Services<K> = ReadHash<K, ServiceEntry, LB_MAX>;
pub type Backends<A> = ReadHash<u32, Backend<A>, LB_MAX>;
pub type ReverseNats<A> = ReadHash<u16, ReverseNat<A>, LB_MAX>;
pub type FlowCache<A> = PerCpuArray<CacheSet<A>, CACHE_SETS>;
pub type Ranges = LpmTrie<Listed, u32, LB_MAX, HASH_RO>;

/// What does not fit on the stack while a fragment is tracked.
#[repr(C)]
pub struct FragmentScratch {
    pub key: FragmentKey,
    pub entry: FragmentEntry,
    pub early: EarlyFragment,
}

macro_rules! maps {
    ($($(#[$doc:meta])* $name:ident $symbol:literal: $ty:ty;)*) => {
        $($(#[$doc])* #[btf_map(name = $symbol)] pub static $name: $ty = <$ty>::new();)*
    };
}
maps! {
    IFACES "ifaces": ReadHash<u32, Endpoint, ENDPOINTS_MAX>;
    ENDPOINTS4 "endpoints4": Endpoints<Addr4>;
    ENDPOINTS6 "endpoints6": Endpoints<Addr6>;
    IPCACHE4 "ipcache4": Ipcache<Addr4>;
    IPCACHE6 "ipcache6": Ipcache<Addr6>;
    IPCACHE_LPM4 "ipcache_lpm4": IpcacheLpm<Addr4>;
    IPCACHE_LPM6 "ipcache_lpm6": IpcacheLpm<Addr6>;
    POLICY "policy": HashOfMaps<u32, PolicySet, POLICY_SETS_MAX>;
    CT4 "ct4": Flows<Addr4, CtEntry>;
    CT6 "ct6": Flows<Addr6, CtEntry>;
    CT_ANY4 "ct_any4": Flows<Addr4, CtEntry>;
    CT_ANY6 "ct_any6": Flows<Addr6, CtEntry>;
    SERVICES4 "services4": Services<Service4Key>;
    SERVICES6 "services6": Services<Service6Key>;
    BACKENDS4 "backends4": Backends<Addr4>;
    BACKENDS6 "backends6": Backends<Addr6>;
    REVERSE_NAT4 "reverse_nat4": ReverseNats<Addr4>;
    REVERSE_NAT6 "reverse_nat6": ReverseNats<Addr6>;
    AFFINITY "affinity": LruHashMap<AffinityKey, AffinityEntry, LB_MAX>;
    AFFINITY_MATCH "affinity_match": ReadHash<AffinityMatch, u32, LB_MAX>;
    SOURCE_RANGES "source_ranges": Ranges;
    NO_MASQUERADE "no_masquerade": Ranges;
    MAGLEV "maglev": ReadHash<MaglevKey, MaglevPart, MAGLEV_MAX>;
    TUNNELS "tunnels": ReadHash<Addr4, Addr6, TUNNELS_MAX>;
    EGRESS "egress": LpmTrie<EgressKey, EgressEntry, EGRESS_MAX, HASH_RO>;
    GATEWAY_FLOWS "gateway_flows": LruHashMap<GatewayFlow, EgressEntry, GATEWAY_FLOWS_MAX>;
    ENCRYPTION_PEERS "encryption_peers": ReadHash<Addr6, EncryptionPeer, PEERS_MAX>;
    AUTH "auth": ReadHash<Proof, u64, PEERS_MAX>;
    ENCRYPTED_RANGES "encrypted_ranges": Ranges;
    LIMITS "bandwidth": HashMap<u32, Bandwidth, LB_MAX, { NO_PREALLOC as usize }>;
    NAT4 "nat4": Flows<Addr4, NatEntry<Addr4>>;
    NAT6 "nat6": Flows<Addr6, NatEntry<Addr6>>;
    NAT_ANY4 "nat_any4": Flows<Addr4, NatEntry<Addr4>>;
    NAT_ANY6 "nat_any6": Flows<Addr6, NatEntry<Addr6>>;
    SOCKETS "sockets": LruHashMap<SocketKey, ReverseNat<Addr6>, LB_MAX>;
    UPLINKS "uplinks": ReadHash<u32, Uplink, UPLINKS_MAX>;
    SOURCES "sources": LpmTrie<AtDevice, Addr6, LB_MAX, HASH_RO>;
    SOURCE_RULES "source_rules": Ranges;
    ANNOUNCED "announced": ReadHash<AtDevice, Announced, LB_MAX>;
    FRAGMENTS "fragments": LruHashMap<FragmentKey, FragmentEntry, FRAGMENTS_MAX>;
    EARLY_FRAGMENTS "early_fragments": LruHashMap<FragmentKey, EarlyFragment, EARLY_FRAGMENTS_MAX>;
    XDP_DEVICES "xdp_devices": ReadHash<u32, Announced, UPLINKS_MAX>;
    POD_NAMESPACES "pod_namespaces": ReadHash<u64, u32, ENDPOINTS_MAX>;
    FLOW_CACHE4 "flow_cache4": FlowCache<Addr4>;
    FLOW_CACHE6 "flow_cache6": FlowCache<Addr6>;
    CACHE_COUNTS "cache_counts": PerCpuArray<CacheCounts, 1>;
    GENERATIONS "generations": Array<Generations, 1, { MMAPABLE as usize }>;
    /// Not pinned.
    TUNNEL_PATHS "tunnel_paths": PerCpuArray<Paths, 1>;
    /// Not pinned.
    FRAGMENT_SCRATCH "fragment_scratch": PerCpuArray<FragmentScratch, 1>;
    METRICS "metrics": PerCpuArray<Counter, METRIC_CELLS>;
    EVENTS "events": RingBuf<Event, EVENTS_BYTES>;
    /// The entry being created, because its 48 bytes do not fit on the stack. Not pinned.
    CT_SCRATCH "ct_scratch": PerCpuArray<CtEntry, 1>;
    /// The packet being processed. Not pinned.
    PACKET4 "packet4": PerCpuArray<Packet<V4>, 1>;
    PACKET6 "packet6": PerCpuArray<Packet<V6>, 1>;
    CONFIG "config": Array<u64, { ConfigCell::COUNT }, FIXED_RO>;
}

//! Names, kinds and default sizes of the maps: what a pinned map must look like.

/// Kernel map types in use, with the kernel's numbers.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MapKind {
    Hash = 1,
    Array = 2,
    PerCpuArray = 6,
    LruHash = 9,
    LpmTrie = 11,
    HashOfMaps = 13,
    RingBuf = 27,
}

/// The layout of one map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapSpec {
    /// Its symbol in the object.
    pub name: &'static str,
    /// Its pin. A layout that breaks gets a new version here, so that both can coexist during an upgrade.
    pub pin: &'static str,
    pub kind: MapKind,
    pub key: u32,
    pub value: u32,
    pub max_entries: u32,
    pub flags: u32,
}

pub const NO_PREALLOC: u32 = 1;
pub const MMAPABLE: u32 = 1 << 10;
const RDONLY_PROG: u32 = 1 << 7;
/// Flags of a hash map that only user space writes.
pub const HASH_RO: usize = (NO_PREALLOC | RDONLY_PROG) as usize;
/// Flags of a map with preallocated elements that only user space writes.
pub const FIXED_RO: usize = RDONLY_PROG as usize;

/// Every map of the object.
pub mod maps {
    pub use super::{FIXED_RO, HASH_RO, MMAPABLE, NO_PREALLOC};
    use super::{MapKind, MapSpec};
    use crate::{
        Addr4, Addr6, AffinityEntry, AffinityKey, AffinityMatch, Announced, AtDevice, Backend, Bandwidth, CacheCounts,
        CacheSet, ConfigCell, Counter, Ct4Key, Ct6Key, CtEntry, EarlyFragment, EgressEntry, EgressKey, EncryptionPeer,
        Endpoint, FragmentEntry, FragmentKey, GatewayFlow, Generations, IpcacheEntry, Listed, LpmKey, METRIC_CELLS,
        MaglevKey, MaglevPart, NatEntry, PolicyEntry, PolicyLpmKey, Proof, ReverseNat, Service4Key, Service6Key,
        ServiceEntry, SocketKey, Uplink,
    };
    use core::mem::size_of;

    /// Pods of one node.
    pub const ENDPOINTS_MAX: usize = 4096;
    /// Exact addresses of all clusters.
    pub const IPCACHE_MAX: usize = 512_000;
    /// CIDRs of all clusters.
    pub const IPCACHE_LPM_MAX: usize = 65_536;
    /// Policy sets: distinct identities of the node's endpoints.
    pub const POLICY_SETS_MAX: usize = 4096;
    /// Rows of one policy set, Cilium's default.
    pub const POLICY_MAX: usize = 16_384;
    /// Entries of a conntrack or NAT map. The agent chooses its own sizes.
    pub const FLOWS_MAX: usize = 262_144;
    /// Sets of a flow cache. The agent chooses its own number.
    pub const CACHE_SETS: usize = 1024;
    pub const LB_MAX: usize = 65_536;
    /// Datagrams whose fragments are under way, Cilium's default.
    pub const FRAGMENTS_MAX: usize = 8192;
    /// Fragments that wait for the first one, with 9 KB each.
    pub const EARLY_FRAGMENTS_MAX: usize = 512;
    pub const UPLINKS_MAX: usize = 1024;
    /// Parts of Maglev tables: 2,048 tables of the default size.
    pub const MAGLEV_MAX: usize = 131_072;
    /// Nodes of all clusters that are reached over IPv6.
    pub const TUNNELS_MAX: usize = 65_536;
    /// Internal addresses of the nodes of all clusters.
    pub const PEERS_MAX: usize = 262_144;
    /// Pairs of a pod's address and a range of an egress gateway policy.
    pub const EGRESS_MAX: usize = 262_144;
    /// Connections through egress gateways that can outlive their policy.
    pub const GATEWAY_FLOWS_MAX: usize = 65_536;
    /// Bytes of the ring buffer.
    pub const EVENTS_BYTES: usize = 4 << 20;

    #[cfg(not(feature = "next-layout"))]
    const CT_PINS: [&str; 2] = ["ct4_v2", "ct6_v2"];
    #[cfg(feature = "next-layout")]
    const CT_PINS: [&str; 2] = ["ct4_v3", "ct6_v3"];

    macro_rules! specs {
        ($($(#[$doc:meta])* $konst:ident: $name:literal, $pin:expr, $kind:ident, $key:ty, $value:ty, $max:expr, $flags:expr;)*) => {
            $($(#[$doc])* pub const $konst: MapSpec = MapSpec {
                name: $name, pin: $pin, kind: MapKind::$kind,
                key: size_of::<$key>() as u32, value: size_of::<$value>() as u32,
                max_entries: $max as u32, flags: $flags as u32,
            };)*
            /// All of them, in no particular order.
            pub const ALL: &[MapSpec] = &[$($konst),*];
        };
    }
    specs! {
        IFACES: "ifaces", "ifaces_v1", Hash, u32, Endpoint, ENDPOINTS_MAX, HASH_RO;
        ENDPOINTS4: "endpoints4", "endpoints4_v1", Hash, Addr4, Endpoint, ENDPOINTS_MAX, HASH_RO;
        ENDPOINTS6: "endpoints6", "endpoints6_v1", Hash, Addr6, Endpoint, ENDPOINTS_MAX, HASH_RO;
        IPCACHE4: "ipcache4", "ipcache4_v1", Hash, Addr4, IpcacheEntry, IPCACHE_MAX, HASH_RO;
        IPCACHE6: "ipcache6", "ipcache6_v1", Hash, Addr6, IpcacheEntry, IPCACHE_MAX, HASH_RO;
        IPCACHE_LPM4: "ipcache_lpm4", "ipcache_lpm4_v1", LpmTrie, LpmKey<Addr4>, IpcacheEntry, IPCACHE_LPM_MAX, HASH_RO;
        IPCACHE_LPM6: "ipcache_lpm6", "ipcache_lpm6_v1", LpmTrie, LpmKey<Addr6>, IpcacheEntry, IPCACHE_LPM_MAX, HASH_RO;
        /// Its inner maps are `LpmTrie` of `POLICY_MAX`, key `PolicyLpmKey`, value `PolicyEntry`, flags `HASH_RO`.
        POLICY: "policy", "policy_v1", HashOfMaps, u32, u32, POLICY_SETS_MAX, 0;
        /// TCP alone, as in `NAT4`, so that other flows cannot evict idle connections. Version 1 had all protocols.
        CT4: "ct4", CT_PINS[0], LruHash, Ct4Key, CtEntry, FLOWS_MAX, 0;
        CT6: "ct6", CT_PINS[1], LruHash, Ct6Key, CtEntry, FLOWS_MAX, 0;
        CT_ANY4: "ct_any4", "ct_any4_v1", LruHash, Ct4Key, CtEntry, FLOWS_MAX, 0;
        CT_ANY6: "ct_any6", "ct_any6_v1", LruHash, Ct6Key, CtEntry, FLOWS_MAX, 0;
        SERVICES4: "services4", "services4_v1", Hash, Service4Key, ServiceEntry, LB_MAX, HASH_RO;
        SERVICES6: "services6", "services6_v1", Hash, Service6Key, ServiceEntry, LB_MAX, HASH_RO;
        BACKENDS4: "backends4", "backends4_v1", Hash, u32, Backend<Addr4>, LB_MAX, HASH_RO;
        BACKENDS6: "backends6", "backends6_v1", Hash, u32, Backend<Addr6>, LB_MAX, HASH_RO;
        REVERSE_NAT4: "reverse_nat4", "reverse_nat4_v1", Hash, u16, ReverseNat<Addr4>, LB_MAX, HASH_RO;
        REVERSE_NAT6: "reverse_nat6", "reverse_nat6_v1", Hash, u16, ReverseNat<Addr6>, LB_MAX, HASH_RO;
        AFFINITY: "affinity", "affinity_v1", LruHash, AffinityKey, AffinityEntry, LB_MAX, 0;
        AFFINITY_MATCH: "affinity_match", "affinity_match_v1", Hash, AffinityMatch, u32, LB_MAX, HASH_RO;
        SOURCE_RANGES: "source_ranges", "source_ranges_v1", LpmTrie, LpmKey<Listed>, u32, LB_MAX, HASH_RO;
        NO_MASQUERADE: "no_masquerade", "no_masquerade_v1", LpmTrie, LpmKey<Listed>, u32, LB_MAX, HASH_RO;
        FRAGMENTS: "fragments", "fragments_v1", LruHash, FragmentKey, FragmentEntry, FRAGMENTS_MAX, 0;
        EARLY_FRAGMENTS: "early_fragments", "early_fragments_v1", LruHash, FragmentKey, EarlyFragment, EARLY_FRAGMENTS_MAX, 0;
        NAT4: "nat4", "nat4_v2", LruHash, Ct4Key, NatEntry<Addr4>, FLOWS_MAX, 0;
        NAT6: "nat6", "nat6_v2", LruHash, Ct6Key, NatEntry<Addr6>, FLOWS_MAX, 0;
        NAT_ANY4: "nat_any4", "nat_any4_v1", LruHash, Ct4Key, NatEntry<Addr4>, FLOWS_MAX, 0;
        NAT_ANY6: "nat_any6", "nat_any6_v1", LruHash, Ct6Key, NatEntry<Addr6>, FLOWS_MAX, 0;
        SOCKETS: "sockets", "sockets_v1", LruHash, SocketKey, ReverseNat<Addr6>, LB_MAX, 0;
        UPLINKS: "uplinks", "uplinks_v2", Hash, u32, Uplink, UPLINKS_MAX, HASH_RO;
        /// The source that the node itself takes for a destination.
        SOURCES: "sources", "sources_v1", LpmTrie, LpmKey<AtDevice>, Addr6, LB_MAX, HASH_RO;
        /// The sources that routing rules name.
        SOURCE_RULES: "source_rules", "source_rules_v1", LpmTrie, LpmKey<Listed>, u32, LB_MAX, HASH_RO;
        ANNOUNCED: "announced", "announced_v1", Hash, AtDevice, Announced, LB_MAX, HASH_RO;
        MAGLEV: "maglev", "maglev_v1", Hash, MaglevKey, MaglevPart, MAGLEV_MAX, HASH_RO;
        TUNNELS: "tunnels", "tunnels_v1", Hash, Addr4, Addr6, TUNNELS_MAX, HASH_RO;
        EGRESS: "egress", "egress_v1", LpmTrie, LpmKey<EgressKey>, EgressEntry, EGRESS_MAX, HASH_RO;
        GATEWAY_FLOWS: "gateway_flows", "gateway_flows_v1", LruHash, GatewayFlow, EgressEntry, GATEWAY_FLOWS_MAX, 0;
        ENCRYPTION_PEERS: "encryption_peers", "encryption_peers_v1", Hash, Addr6, EncryptionPeer, PEERS_MAX, HASH_RO;
        /// Pods send nothing there unless they know the node.
        ENCRYPTED_RANGES: "encrypted_ranges", "encrypted_ranges_v1", LpmTrie, LpmKey<Listed>, u32, PEERS_MAX, HASH_RO;
        AUTH: "auth", "auth_v1", Hash, Proof, u64, PEERS_MAX, HASH_RO;
        BANDWIDTH: "bandwidth", "bandwidth_v1", Hash, u32, Bandwidth, LB_MAX, NO_PREALLOC;
        /// The MAC addresses of the devices that have our XDP program, and so can send what it redirects.
        XDP_DEVICES: "xdp_devices", "xdp_devices_v1", Hash, u32, Announced, UPLINKS_MAX, HASH_RO;
        /// The network namespaces of pods whose sockets are given backends.
        POD_NAMESPACES: "pod_namespaces", "pod_namespaces_v1", Hash, u64, u32, ENDPOINTS_MAX, HASH_RO;
        /// Made anew at each start, because decisions also depend on the programs and their options.
        FLOW_CACHE4: "flow_cache4", "flow_cache4_v1", PerCpuArray, u32, CacheSet<Addr4>, CACHE_SETS, 0;
        FLOW_CACHE6: "flow_cache6", "flow_cache6_v1", PerCpuArray, u32, CacheSet<Addr6>, CACHE_SETS, 0;
        CACHE_COUNTS: "cache_counts", "cache_counts_v1", PerCpuArray, u32, CacheCounts, 1, 0;
        GENERATIONS: "generations", "generations_v1", Array, u32, Generations, 1, MMAPABLE;
        METRICS: "metrics", "metrics_v1", PerCpuArray, u32, Counter, METRIC_CELLS, 0;
        EVENTS: "events", "events_v1", RingBuf, [u8; 0], [u8; 0], EVENTS_BYTES, 0;
        CONFIG: "config", "config_v1", Array, u32, u64, ConfigCell::COUNT, FIXED_RO;
    }

    /// One policy set.
    pub const POLICY_SET: MapSpec = MapSpec {
        name: "policy_set",
        pin: "",
        kind: MapKind::LpmTrie,
        key: size_of::<PolicyLpmKey>() as u32,
        value: size_of::<PolicyEntry>() as u32,
        max_entries: POLICY_MAX as u32,
        flags: HASH_RO as u32,
    };
}

//! Map keys and values shared by the kernel side (`ebpf/programs`) and the user side (`datapath`).
//!
//! ```text
//!   ifaces      ifindex        -> Endpoint        the pod behind this host veth
//!   endpoints*  address        -> Endpoint        the pod with this local address
//!   ipcache*    address        -> IpcacheEntry    exact rows; ipcache_lpm* holds the CIDRs
//!   policy      policy set id  -> LPM(PolicyKey -> PolicyEntry)
//!   ct*         CtKey          -> CtEntry         one row per flow, direction and local end
//!   services*   ServiceKey     -> ServiceEntry    slot 0 is the frontend, 1.. name backends
//!   backends*   id             -> Backend         reverse_nat*  rev_nat id -> ReverseNat
//!   affinity    AffinityKey    -> AffinityEntry   affinity_match has the backends that still count
//!   nat*        CtKey          -> NatEntry        sockets       SocketKey  -> ReverseNat
//!   fragments   FragmentKey    -> FragmentEntry   uplinks       ifindex    -> Uplink
//!   maglev      MaglevKey      -> MaglevPart      tunnels       number     -> IPv6 address of a node
//!   egress      LPM(EgressKey) -> EgressEntry     encryption_peers  a node's address -> EncryptionPeer
//!   gateway_flows  GatewayFlow -> EgressEntry     the way on which a connection began
//!   source_ranges, no_masquerade, source_rules, encrypted_ranges: LPM(Listed)
//!   sources     LPM(AtDevice)  -> Addr6                  announced  AtDevice -> Announced
//!   auth        Proof          -> its end
//!   bandwidth   endpoint ID    -> Bandwidth
//!   flow_cache* hash           -> CacheSet (per CPU)     generations  counters that make its entries stale
//!   xdp_devices, pod_namespaces: sets of interfaces, and of cookies
//!   metrics     reason*4+dir   -> Counter (per CPU)      events  ring of Event      config  u64 cells
//! ```
//! `*` is `4` or `6`; `ct*` and `nat*` hold TCP, and `ct_any*` and `nat_any*` the rest. Every type is `repr(C)`, has explicit padding that is zeroed
//! (a hash map compares bytes), and carries a size and alignment assertion. Addresses and ports
//! are in network order in memory; everything else is in host order.
//!
//! Deliberately absent: aya, files, and when which process writes a map.
#![no_std]

mod affinity;
mod bandwidth;
mod config;
mod ct;
mod egress;
mod encryption;
mod endpoint;
mod event;
mod flow_cache;
mod fragment;
mod generation;
mod identity;
mod ipcache;
mod lb;
mod maglev;
mod map;
mod mark;
mod metrics;
mod nat;
mod plain;
mod policy;
mod reason;
mod uplink;

pub use affinity::{AffinityEntry, AffinityKey, AffinityMatch};
pub use bandwidth::{Bandwidth, Limit};
pub use config::{ConfigCell, MonitorLevel};
pub use ct::{Ct4Key, Ct6Key, CtEntry, CtFlags, CtKey, CtScope, tick_shift, ticks};
pub use egress::{EgressEntry, EgressKey, GatewayFlow};
pub use encryption::{EncryptedList, EncryptionPeer, Protected, WIREGUARD_PORTS};
pub use endpoint::{Endpoint, EndpointFlags};
pub use event::{
    CAPTURE_BYTES, Event, EventFlags, EventKind, FlowState, MatchKind, SourceFile, TracePoint, Translation,
};
pub use flow_cache::{CACHE_WAYS, CacheCounts, CacheSet, CachedFlow, Exit, Tracked, Tuple};
pub use fragment::{EarlyFragment, FragmentEntry, FragmentKey};
pub use generation::{Fold, Generation, Generations, mix};
pub use identity::{aggregate, forwards, is_local, is_remote_node, is_world, reserved};
pub use ipcache::{IpcacheEntry, IpcacheFlags, LpmKey, is_numbered_tunnel};
pub use lb::{
    Backend, BackendState, ReverseNat, Service4Key, Service6Key, ServiceEntry, ServiceFlags, ServiceKey, ServiceScope,
};
pub use maglev::{MaglevKey, MaglevPart};
pub use map::{MapKind, MapSpec, maps};
pub use mark::Mark;
pub use metrics::{Counter, Direction, METRIC_CELLS, metric_index};
pub use nat::{NatEntry, SocketKey};
pub use plain::Plain;
pub use policy::{
    CONFIG_PORTS, LISTENER_PORTS, POLICY_FULL_PREFIX, POLICY_STATIC_PREFIX, PROXY_LOWEST_PORT, PolicyEntry, PolicyKey,
    PolicyLpmKey, Proof,
};
pub use reason::{EVENT_LOST, FORWARDED, Reason};
pub use uplink::{Announced, AtDevice, Listed, Uplink};

/// An IPv4 address as it lies in a packet.
pub type Addr4 = u32;
/// An IPv6 address as it lies in a packet.
pub type Addr6 = [u32; 4];

/// Asserts the layout that pinned maps already have on disk.
macro_rules! layout {
    ($type:ty, $size:expr, $align:expr) => {
        const _: () = assert!(core::mem::size_of::<$type>() == $size);
        const _: () = assert!(core::mem::align_of::<$type>() == $align);
        // SAFETY: repr(C), made of integers only, and the sizes of the fields add up to the
        // size asserted above, so that there is no implicit padding.
        unsafe impl $crate::Plain for $type {}
    };
}
pub(crate) use layout;

//! The maps of IPv4 and those of IPv6.

use crate::{
    family::{Family, V4, V6},
    flow_maps::FlowMaps,
    maps::{self, Backends, Endpoints, FlowCache, Ipcache, IpcacheLpm, ReverseNats, Services},
    packet::Packet,
};
use ebpf_abi::{Addr4, Addr6, CtEntry, NatEntry, ServiceKey};

pub trait FamilyMaps: Family {
    /// This CPU's scratch space for a packet.
    fn packet() -> Option<*mut Packet<Self>>;
    fn flow_cache() -> &'static FlowCache<Self::Addr>;
    fn endpoints() -> &'static Endpoints<Self::Addr>;
    fn ipcache() -> &'static Ipcache<Self::Addr>;
    fn ipcache_lpm() -> &'static IpcacheLpm<Self::Addr>;
    fn ct() -> FlowMaps<Self::Addr, CtEntry>;
    fn services() -> &'static Services<ServiceKey<Self::Addr>>;
    fn backends() -> &'static Backends<Self::Addr>;
    fn reverse_nats() -> &'static ReverseNats<Self::Addr>;
    fn nat() -> FlowMaps<Self::Addr, NatEntry<Self::Addr>>;
}

macro_rules! map_accessors {
    ($addr:ty, $endpoints:ident, $ipcache:ident, $lpm:ident, $ct:ident, $ct_any:ident,
     $services:ident, $backends:ident, $reverse:ident, $nat:ident, $nat_any:ident, $packet:ident, $cache:ident) => {
        #[inline(always)]
        fn flow_cache() -> &'static FlowCache<$addr> {
            &maps::$cache
        }
        #[inline(always)]
        fn nat() -> FlowMaps<$addr, NatEntry<$addr>> {
            FlowMaps { tcp: &maps::$nat, any: &maps::$nat_any }
        }
        #[inline(always)]
        fn packet() -> Option<*mut Packet<Self>> {
            maps::$packet.get_ptr_mut(0)
        }
        #[inline(always)]
        fn endpoints() -> &'static Endpoints<$addr> {
            &maps::$endpoints
        }
        #[inline(always)]
        fn ipcache() -> &'static Ipcache<$addr> {
            &maps::$ipcache
        }
        #[inline(always)]
        fn ipcache_lpm() -> &'static IpcacheLpm<$addr> {
            &maps::$lpm
        }
        #[inline(always)]
        fn ct() -> FlowMaps<$addr, CtEntry> {
            FlowMaps { tcp: &maps::$ct, any: &maps::$ct_any }
        }
        #[inline(always)]
        fn services() -> &'static Services<ServiceKey<$addr>> {
            &maps::$services
        }
        #[inline(always)]
        fn backends() -> &'static Backends<$addr> {
            &maps::$backends
        }
        #[inline(always)]
        fn reverse_nats() -> &'static ReverseNats<$addr> {
            &maps::$reverse
        }
    };
}

impl FamilyMaps for V4 {
    map_accessors!(
        Addr4,
        ENDPOINTS4,
        IPCACHE4,
        IPCACHE_LPM4,
        CT4,
        CT_ANY4,
        SERVICES4,
        BACKENDS4,
        REVERSE_NAT4,
        NAT4,
        NAT_ANY4,
        PACKET4,
        FLOW_CACHE4
    );
}

impl FamilyMaps for V6 {
    map_accessors!(
        Addr6,
        ENDPOINTS6,
        IPCACHE6,
        IPCACHE_LPM6,
        CT6,
        CT_ANY6,
        SERVICES6,
        BACKENDS6,
        REVERSE_NAT6,
        NAT6,
        NAT_ANY6,
        PACKET6,
        FLOW_CACHE6
    );
}

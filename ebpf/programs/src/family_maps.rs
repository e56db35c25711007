//! The maps of IPv4 and those of IPv6.

use crate::{
    family::{Family, V4, V6},
    maps::{self, Backends, Ct, Endpoints, Ipcache, IpcacheLpm, Nat, ReverseNats, Services},
    packet::Packet,
};
use ebpf_abi::{Addr4, Addr6, CtKey, ServiceKey};

pub trait FamilyMaps: Family {
    /// This CPU's scratch space for a packet.
    fn packet() -> Option<*mut Packet<Self>>;
    fn endpoints() -> &'static Endpoints<Self::Addr>;
    fn ipcache() -> &'static Ipcache<Self::Addr>;
    fn ipcache_lpm() -> &'static IpcacheLpm<Self::Addr>;
    fn ct() -> &'static Ct<CtKey<Self::Addr>>;
    fn services() -> &'static Services<ServiceKey<Self::Addr>>;
    fn backends() -> &'static Backends<Self::Addr>;
    fn reverse_nats() -> &'static ReverseNats<Self::Addr>;
    fn nat() -> &'static Nat<Self::Addr>;
}

macro_rules! map_accessors {
    ($addr:ty, $endpoints:ident, $ipcache:ident, $lpm:ident, $ct:ident, $services:ident, $backends:ident, $reverse:ident, $nat:ident, $packet:ident) => {
        #[inline(always)]
        fn nat() -> &'static Nat<$addr> {
            &maps::$nat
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
        fn ct() -> &'static Ct<CtKey<$addr>> {
            &maps::$ct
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
    map_accessors!(Addr4, ENDPOINTS4, IPCACHE4, IPCACHE_LPM4, CT4, SERVICES4, BACKENDS4, REVERSE_NAT4, NAT4, PACKET4);
}

impl FamilyMaps for V6 {
    map_accessors!(Addr6, ENDPOINTS6, IPCACHE6, IPCACHE_LPM6, CT6, SERVICES6, BACKENDS6, REVERSE_NAT6, NAT6, PACKET6);
}

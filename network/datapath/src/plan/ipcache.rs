//! ipcache rows: hosts into the hashes, CIDRs into the tries.

use crate::{
    MapId,
    addr::{addr4, addr6},
    plan::{Op, tunnels::Tunnels},
};
use ebpf_abi::{IpcacheEntry, IpcacheFlags, LpmKey, Plain};
use model::Prefix;
use std::net::IpAddr;
use tables::IpcacheRow;

/// The four maps.
pub const MAPS: [MapId; 4] = [MapId::Ipcache4, MapId::Ipcache6, MapId::IpcacheLpm4, MapId::IpcacheLpm6];

/// The map and key of a prefix.
#[must_use]
pub fn locate(prefix: Prefix) -> (MapId, Vec<u8>) {
    let prefix_len = u32::from(prefix.bits());
    match (prefix.addr(), prefix.is_host()) {
        (IpAddr::V4(ip), true) => (MapId::Ipcache4, addr4(ip).as_bytes().to_vec()),
        (IpAddr::V6(ip), true) => (MapId::Ipcache6, addr6(ip).as_bytes().to_vec()),
        (IpAddr::V4(ip), false) => (MapId::IpcacheLpm4, LpmKey { prefix_len, addr: addr4(ip) }.as_bytes().to_vec()),
        (IpAddr::V6(ip), false) => (MapId::IpcacheLpm6, LpmKey { prefix_len, addr: addr6(ip) }.as_bytes().to_vec()),
    }
}

/// The value of a row. A step that must precede it is added to `ops`.
pub fn entry(row: &IpcacheRow, tunnels: &mut Tunnels, ops: &mut Vec<Op>) -> IpcacheEntry {
    let tunnel = tunnels.endpoint(row.tunnel_endpoint, ops);
    let flags = if row.is_on_underlay { IpcacheFlags::ON_UNDERLAY } else { 0 };
    IpcacheEntry { identity: row.identity.get(), tunnel, key: row.encrypt_key, flags, pad: 0 }
}

pub fn upsert(row: &IpcacheRow, tunnels: &mut Tunnels, ops: &mut Vec<Op>) {
    let ((map, key), entry) = (locate(row.prefix), entry(row, tunnels, ops));
    ops.push(Op::Update { map, key, value: entry.as_bytes().to_vec() });
}

#[must_use]
pub fn delete(prefix: Prefix) -> Op {
    let (map, key) = locate(prefix);
    Op::Delete { map, key }
}

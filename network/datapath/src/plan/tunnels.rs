//! Numbers for the IPv6 addresses of nodes, because an ipcache row has room for only 32 bits.

use crate::{
    MapId,
    addr::{addr4, addr6, ip6},
    kernel::Pair,
    plan::Op,
};
use ebpf_abi::{Addr4, Addr6, Plain, is_numbered_tunnel};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv6Addr},
};

/// What the map `tunnels` holds.
#[derive(Default)]
pub struct Tunnels {
    /// Each number, and whether it was asked for since it was read from the map.
    numbers: BTreeMap<Ipv6Addr, (Addr4, bool)>,
    taken: BTreeSet<Addr4>,
    /// No lower number is free.
    next: u32,
}

impl Tunnels {
    pub(crate) fn restored(rows: &[Pair]) -> Self {
        let read = |(key, value): &Pair| Some((ip6(Addr6::from_bytes(value)?), (Addr4::from_bytes(key)?, false)));
        let numbers: BTreeMap<_, _> = rows.iter().filter_map(read).collect();
        Self { taken: numbers.values().map(|(number, _)| *number).collect(), numbers, next: 0 }
    }

    /// The value of a node in ipcache rows. The step for a new number must come before such a row.
    pub(crate) fn endpoint(&mut self, node: Option<IpAddr>, ops: &mut Vec<Op>) -> Addr4 {
        let node = match node {
            Some(IpAddr::V4(node)) if !is_numbered_tunnel(addr4(node)) => return addr4(node),
            Some(IpAddr::V6(node)) if addr6(node)[0] != 0 => node,
            _ => return 0,
        };
        if let Some((number, is_used)) = self.numbers.get_mut(&node) {
            *is_used = true;
            return *number;
        }
        // A full map would stop every other row too.
        if self.taken.len() >= ebpf_abi::maps::TUNNELS_MAX {
            return 0;
        }
        while self.next == 0 || !self.taken.insert(self.next.to_be()) {
            self.next += 1;
        }
        let number = self.next.to_be();
        self.numbers.insert(node, (number, true));
        ops.push(Op::Update {
            map: MapId::Tunnels,
            key: number.as_bytes().to_vec(),
            value: addr6(node).as_bytes().to_vec(),
        });
        number
    }

    /// Deletes the restored numbers that no row has asked for.
    pub(crate) fn prune(&mut self) -> Vec<Op> {
        let unused = self.numbers.extract_if(.., |_, (_, is_used)| !*is_used);
        unused.map(|(_, (number, _))| Op::Delete { map: MapId::Tunnels, key: number.as_bytes().to_vec() }).collect()
    }
}

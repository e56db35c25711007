//! A table of nftables whose rules drop the packets of ports until a given time. The kernel itself ends a cut.

use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::Result;
use crate::nftables::{
    EQUAL, INPUT, LESS, META_L4PROTO, NETWORK_HEADER, OUTPUT, REGISTER, TRANSPORT_HEADER, Table, compare, count,
    drop_packet, expression, meta, number, payload,
};

const META_NFPROTO: u32 = 15;
const META_TIME_NS: u32 = 30;
const HOST_TO_NETWORK: u32 = 1;

/// A table of the family `inet` in the calling thread's namespace.
pub struct PortCuts<'a> {
    pub table: &'a str,
}

/// The packets of one port, in both directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CutPort {
    /// TCP if not.
    pub is_udp: bool,
    pub port: u16,
    /// It is a port of this machine, and not of the peer.
    pub is_local: bool,
    /// Only what is exchanged with this address.
    pub peer: Option<IpAddr>,
}

impl PortCuts<'_> {
    /// Adds a cut. Cuts of different names do not affect each other.
    ///
    /// # Errors
    /// [`crate::Error::Request`], also when the kernel lacks nftables.
    pub fn add(&self, name: &str, ports: &[CutPort], until: SystemTime) -> Result<()> {
        let until = until.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        let as_network = [1, 2].map(|kind| number(kind, REGISTER)).into_iter();
        let as_network: Vec<_> = as_network.chain([number(3, HOST_TO_NETWORK), number(4, 8), number(5, 8)]).collect();
        let end = [meta(META_TIME_NS), expression("byteorder", &as_network), compare(LESS, &until.to_be_bytes())];
        let end = [end.concat(), count(name), drop_packet()].concat();
        let table = Table(self.table);
        let mut messages = table.counter(name);
        for (side, hook) in [("input", INPUT), ("output", OUTPUT)] {
            let rules: Vec<_> = ports.iter().map(|port| [port.matches(hook == INPUT), end.clone()].concat()).collect();
            messages.extend(table.chain(&format!("{name}_{side}"), hook, &rules));
        }
        table.commit("add", &messages)
    }

    /// Ends a cut before its time, and returns how many packets it has dropped.
    ///
    /// # Errors
    /// [`crate::Error::Request`].
    pub fn end(&self, name: &str) -> Result<u64> {
        let dropped = Table(self.table).counted(name)?;
        self.add(name, &[], UNIX_EPOCH).map(|()| dropped)
    }

    /// Deletes the table, and returns whether there was one.
    ///
    /// # Errors
    /// [`crate::Error::Request`].
    pub fn delete(&self) -> Result<bool> {
        Table(self.table).delete()
    }
}

impl CutPort {
    fn matches(self, is_input: bool) -> Vec<u8> {
        let protocol = if self.is_udp { libc::IPPROTO_UDP } else { libc::IPPROTO_TCP };
        let mut parts = vec![
            meta(META_L4PROTO),
            compare(EQUAL, &[protocol as u8]),
            payload(TRANSPORT_HEADER, if self.is_local == is_input { 2 } else { 0 }, 2),
            compare(EQUAL, &self.port.to_be_bytes()),
        ];
        if let Some(peer) = self.peer {
            let (family, source, octets) = match peer {
                IpAddr::V4(ip) => (libc::NFPROTO_IPV4, 12, ip.octets().to_vec()),
                IpAddr::V6(ip) => (libc::NFPROTO_IPV6, 8, ip.octets().to_vec()),
            };
            let length = octets.len() as u32;
            let address = payload(NETWORK_HEADER, if is_input { source } else { source + length }, length);
            parts.extend([meta(META_NFPROTO), compare(EQUAL, &[family as u8]), address, compare(EQUAL, &octets)]);
        }
        parts.concat()
    }
}

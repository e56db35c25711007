//! A table of nftables that exempts a UDP port from connection tracking.

use crate::Result;
use crate::nftables::{
    EQUAL, META_L4PROTO, OUTPUT, PREROUTING, TRANSPORT_HEADER, Table, compare, expression, meta, payload,
};

/// A table of the family `inet` in the calling thread's namespace.
pub struct UntrackedPort<'a> {
    pub table: &'a str,
}

impl UntrackedPort<'_> {
    /// Makes it this destination port. `None` deletes the table, if the kernel has it.
    ///
    /// # Errors
    /// [`crate::Error::Request`], also when the kernel lacks nftables or connection tracking.
    pub fn set(&self, port: Option<u16>) -> Result<()> {
        let table = Table(self.table);
        let Some(port) = port else { return table.delete().map(drop) };
        let rule = [
            meta(META_L4PROTO),
            compare(EQUAL, &[libc::IPPROTO_UDP as u8]),
            payload(TRANSPORT_HEADER, 2, 2),
            compare(EQUAL, &port.to_be_bytes()),
            expression("notrack", &[]),
        ];
        let chain = |(name, hook)| table.chain(name, hook, &[rule.concat()]);
        table.commit("add", &[("prerouting", PREROUTING), ("output", OUTPUT)].map(chain).concat())
    }
}

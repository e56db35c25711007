//! A table of nftables with two kinds of rules about marks.

use std::ops::Range;

use crate::Result;
use crate::nftables::{
    AT_LEAST, EQUAL, INPUT, LESS, META_L4PROTO, OUTPUT, PREROUTING, REGISTER, TRANSPORT_HEADER, Table, UNEQUAL,
    compare, drop_packet, expression, masked, meta, number, payload,
};

const META_MARK: u32 = 3;
const META_IIFNAME: u32 = 6;

/// A table of the family `inet` in the calling thread's namespace. Every change is one transaction.
pub struct MarkRules<'a> {
    pub table: &'a str,
}

impl MarkRules<'_> {
    /// Exempts the packets that have `mark` under `mask` from connection tracking.
    ///
    /// # Errors
    /// [`crate::Error::Request`], also when the kernel lacks nftables or connection tracking.
    pub fn set_untracked(&self, mark: u32, mask: u32) -> Result<()> {
        let (table, rule) =
            (Table(self.table), [[meta(META_MARK), masked(mark, mask), expression("notrack", &[])].concat()]);
        let chains =
            [("prerouting", PREROUTING), ("output", OUTPUT)].map(|(name, hook)| table.chain(name, hook, &rule));
        table.commit("add", &chains.concat())
    }

    /// Drops TCP segments to these ports that are for a socket with `mark` under `mask`, unless they come by `device`.
    ///
    /// # Errors
    /// As above.
    pub fn set_hidden(&self, mark: u32, mask: u32, ports: Range<u16>, device: &str) -> Result<()> {
        let mut name = device.as_bytes().to_vec();
        name.resize(libc::IFNAMSIZ, 0);
        let rule = [
            meta(META_L4PROTO),
            compare(EQUAL, &[libc::IPPROTO_TCP as u8]),
            payload(TRANSPORT_HEADER, 2, 2),
            compare(AT_LEAST, &ports.start.to_be_bytes()),
            compare(LESS, &ports.end.to_be_bytes()),
            meta(META_IIFNAME),
            compare(UNEQUAL, &name),
            expression("socket", &[number(1, 1), number(2, REGISTER)]),
            masked(mark, mask),
            drop_packet(),
        ];
        let table = Table(self.table);
        table.commit("add", &table.chain("input", INPUT, &[rule.concat()]))
    }

    /// Deletes the table, if the kernel has it.
    ///
    /// # Errors
    /// [`crate::Error::Request`].
    pub fn delete(&self) -> Result<()> {
        Table(self.table).delete().map(drop)
    }
}

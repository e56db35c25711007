//! The meta page, which locates the root bucket. There are two, and the one with the later transaction is valid.

use super::{
    HEADER, META,
    numbers::{u32_at, u64_at},
    page::Header,
};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// Length of the meta data, including a checksum of 8 bytes.
const LEN: usize = 64;
/// Bytes to read of a meta page.
pub(super) const MOST: usize = HEADER + LEN;
/// bbolt looks for page sizes of 1 KiB to 16 MiB.
pub(super) const PAGE_SIZES: std::ops::RangeInclusive<u32> = 1 << 10..=16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Meta {
    pub(super) page_size: u32,
    /// Root page of the bucket that lists all other buckets.
    pub(super) root: u64,
    pub(super) free_pages: u64,
    /// The first page number that is not in use: the length of the file in pages.
    pub(super) end: u64,
    pub(super) transaction: u64,
}

// === impl Meta ===

impl Meta {
    /// Encodes the start of the meta page. Its page number is the transaction's parity.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut page = Header { id: self.transaction % 2, kind: META, count: 0, overflow: 0 }.encode().to_vec();
        for number in [MAGIC, VERSION, self.page_size, 0] {
            page.extend(number.to_le_bytes());
        }
        for number in [self.root, 0, self.free_pages, self.end, self.transaction] {
            page.extend(number.to_le_bytes());
        }
        let checksum = fnv1a(&page[HEADER..]);
        page.extend(checksum.to_le_bytes());
        page
    }

    /// Decodes the start of a meta page, or returns the rule that it breaks.
    pub(super) fn decode(page: &[u8]) -> Result<Self, String> {
        let short = || "the file ends within it".to_owned();
        let meta = page.get(HEADER..MOST).ok_or_else(short)?;
        let half = |at| u32_at(meta, at).ok_or_else(short);
        let word = |at| u64_at(meta, at).ok_or_else(short);
        if half(0)? != MAGIC {
            return Err("it does not begin as a database of bbolt".to_owned());
        }
        if half(4)? != VERSION {
            return Err(format!("it has format version {}, and this release reads {VERSION}", half(4)?));
        }
        if word(56)? != fnv1a(&meta[..56]) {
            return Err("its checksum is not that of its content".to_owned());
        }
        let page_size = half(8)?;
        if !page_size.is_power_of_two() || !PAGE_SIZES.contains(&page_size) {
            return Err(format!("{page_size} is no size of a page"));
        }
        Ok(Self { page_size, root: word(16)?, free_pages: word(32)?, end: word(40)?, transaction: word(48)? })
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_byte_is_noticed() {
        let meta = Meta { page_size: 4096, root: 3, free_pages: 2, end: 9, transaction: 5 };
        let page = meta.encode();
        assert_eq!((page.len(), Meta::decode(&page)), (MOST, Ok(meta)));
        assert_eq!(page[0], 1, "the fifth transaction's page is the second");
        for at in HEADER..MOST {
            let mut changed = page.clone();
            changed[at] ^= 0x10;
            assert!(Meta::decode(&changed).is_err(), "byte {at}");
            assert!(Meta::decode(&page[..at]).is_err(), "cut at {at}");
        }
    }
}

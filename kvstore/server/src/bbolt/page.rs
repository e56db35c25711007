//! Reads and writes pages: a header, an element per key, then the keys and values.

use std::io::{self, Write};

use super::{
    BRANCH, ELEMENT, HEADER, LEAF, PAGE,
    layout::Node,
    numbers::{u16_at, u32_at, u64_at},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) id: u64,
    pub(super) kind: u16,
    pub(super) count: u16,
    /// Number of overflow pages.
    pub(super) overflow: u32,
}

/// A page that is being filled with the planned number of keys.
#[derive(Debug)]
pub(super) struct Filling {
    pub(super) id: u64,
    kind: u16,
    node: Node,
    count: u32,
    elements: Vec<u8>,
    pieces: Vec<u8>,
    first: Vec<u8>,
}

/// An element of a leaf page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Item<'a> {
    pub(super) flags: u32,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

// === impl Header ===

impl Header {
    pub(super) fn encode(&self) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        bytes[..8].copy_from_slice(&self.id.to_le_bytes());
        bytes[8..10].copy_from_slice(&self.kind.to_le_bytes());
        bytes[10..12].copy_from_slice(&self.count.to_le_bytes());
        bytes[12..].copy_from_slice(&self.overflow.to_le_bytes());
        bytes
    }

    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let (id, kind, count) = (u64_at(page, 0)?, u16_at(page, 8)?, u16_at(page, 10)?);
        Some(Self { id, kind, count, overflow: u32_at(page, 12)? })
    }
}

// === impl Filling ===

impl Filling {
    pub(super) fn new(id: u64, kind: u16, node: Node) -> Self {
        Self { id, kind, node, count: 0, elements: Vec::new(), pieces: Vec::new(), first: Vec::new() }
    }

    /// Number of pages, including overflow pages.
    pub(super) fn pages(&self) -> u64 {
        u64::from(self.node.pages)
    }

    pub(super) fn is_full(&self) -> bool {
        self.count == self.node.keys
    }

    pub(super) fn add_item(&mut self, item: Item) {
        let pos = self.add_key(item.key);
        for number in [item.flags, pos, item.key.len() as u32, item.value.len() as u32] {
            self.elements.extend(number.to_le_bytes());
        }
        self.pieces.extend(item.value);
    }

    pub(super) fn add_child(&mut self, key: &[u8], child: u64) {
        let pos = self.add_key(key);
        self.elements.extend(pos.to_le_bytes());
        self.elements.extend((key.len() as u32).to_le_bytes());
        self.elements.extend(child.to_le_bytes());
    }

    /// Adds a key. Returns its offset from its element.
    fn add_key(&mut self, key: &[u8]) -> u32 {
        let behind = (self.node.keys - self.count) as usize * ELEMENT + self.pieces.len();
        if self.count == 0 {
            self.first = key.to_vec();
        }
        self.count += 1;
        self.pieces.extend(key);
        behind as u32
    }

    /// Writes the page with its overflow pages, and returns its first key.
    pub(super) fn write(self, to: &mut impl Write) -> io::Result<Vec<u8>> {
        let room = self.node.pages as usize * PAGE;
        let len = HEADER + self.elements.len() + self.pieces.len();
        let (Ok(count), true) = (u16::try_from(self.count), len <= room && self.is_full()) else {
            return Err(io::Error::other(format!("page {} was planned otherwise", self.id)));
        };
        to.write_all(&Header { id: self.id, kind: self.kind, count, overflow: self.node.pages - 1 }.encode())?;
        to.write_all(&self.elements)?;
        to.write_all(&self.pieces)?;
        to.write_all(&vec![0; room - len])?;
        Ok(self.first)
    }
}

/// Reads an element of a leaf page; `None` if it exceeds the page.
pub(super) fn item(page: &[u8], number: u16) -> Option<Item<'_>> {
    let at = HEADER + usize::from(number) * ELEMENT;
    let (flags, pos) = (u32_at(page, at)?, u32_at(page, at + 4)?);
    let (key_len, value_len) = (u32_at(page, at + 8)? as usize, u32_at(page, at + 12)? as usize);
    let (key, rest) = page.get(at.checked_add(pos as usize)?..)?.split_at_checked(key_len)?;
    Some(Item { flags, key, value: rest.get(..value_len)? })
}

/// Reads the child page of a branch element; `None` if the element exceeds the page.
pub(super) fn child(page: &[u8], number: u16) -> Option<u64> {
    u64_at(page, HEADER + usize::from(number) * ELEMENT + 8)
}

pub(super) fn is_of_keys(kind: u16) -> bool {
    kind == BRANCH || kind == LEAF
}

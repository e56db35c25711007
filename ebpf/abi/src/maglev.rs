//! Maglev's lookup tables, in which the hash of a flow finds the same backend on every node.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::layout;

/// A part of a frontend's table. Parts of one size let tables of any size share a map.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaglevKey {
    pub rev_nat: u16,
    pub part: u16,
}
layout!(MaglevKey, 4, 2);

/// Ids of backends; 0 after the table's end.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaglevPart(pub [u32; Self::LEN]);
layout!(MaglevPart, 1024, 4);

impl MaglevPart {
    pub const LEN: usize = 256;
}

//! Corrects invalid `:authority` headers. h2 resets a request whose `:authority` does not conform to RFC 3986, and
//! stock clients send such values: `http://127.0.0.1:2379`, `/run/store.sock`, `#initially=[http://127.0.0.1:2379]`.
//! etcd accepts any value, because nothing depends on it. So an invalid value is overwritten before h2 sees it.
//!
//! It is overwritten in place, with the same number of bytes and without Huffman coding. The entry in h2's header table
//! is then never longer than in the client's table, so h2 does not evict entries that the client still refers to.
//!
//! Source: RFC 7541 (HPACK), sections 5 and 6. Its Huffman code is canonical, so the symbols by length define it
//! (appendix B).

use std::ops::Range;

use http::uri::Authority;

/// Index of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// Indices of regular headers in the static table. Pseudo-headers come before those.
const REGULAR: std::ops::RangeInclusive<usize> = 15..=61;
const NAME: &[u8] = b":authority";
/// Repeated, this is a valid authority of any length, and never a real host name.
const FILLER: u8 = b'_';
/// A whole header in one byte, from the static table.
const EMPTY_ACCEPT_CHARSET: u8 = 0x8f;

/// The first code of each length, and the symbols in the order of their codes. Longer codes do not occur in an
/// authority.
const CODES: [(u32, &[u8]); 16] = [
    (0, b""),
    (0, b""),
    (0, b""),
    (0, b""),
    (0, b""),
    (0, b"012aceiost"),
    (0x14, b" %-./3456789=A_bdfghlmnpru"),
    (0x5c, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (0xf8, b"&*,;XZ"),
    (0, b""),
    (0x3f8, b"!\"()?"),
    (0x7fa, b"'+|"),
    (0xffa, b"#>"),
    (0x1ff8, b"\0$@[]~"),
    (0x3ffc, b"^}"),
    (0x7ffc, b"<`{"),
];

/// A string in a header block: offset of its length, whether it is Huffman-coded, and its bytes.
struct Text {
    at: usize,
    coded: bool,
    bytes: Range<usize>,
}

/// Overwrites an invalid `:authority` in the first part of a header block. Other errors are left to h2.
pub(super) fn correct(block: &mut [u8]) {
    let Some((_, text)) = find(block).filter(|(_, text)| !text.bytes.is_empty()) else { return };
    let bytes = &block[text.bytes.clone()];
    let plain = if text.coded { decode(bytes) } else { Some(bytes.to_vec()) };
    let is_one = plain.as_ref().is_some_and(|plain| Authority::try_from(plain.as_slice()).is_ok());
    if !is_one && plain.is_none_or(|plain| plain.len() >= bytes.len()) {
        // Clears the bit for Huffman coding.
        block[text.at] &= 0x7f;
        block[text.bytes].fill(FILLER);
    }
}

/// Takes an empty `:authority` out of a whole header block, since it has no bytes to overwrite. Headers that mean nothing fill
/// the end. One that enters the header table stays, but no encoder sends that: the static table has it.
pub(super) fn remove_empty(block: &mut [u8]) {
    let Some((field, text)) = find(block).filter(|(_, text)| text.bytes.is_empty()) else { return };
    if block[field] & 0xc0 != 0x40 {
        let (length, end) = (text.bytes.end - field, block.len());
        block[field..].rotate_left(length);
        block[end - length..].fill(EMPTY_ACCEPT_CHARSET);
    }
}

/// Where `:authority` begins, and its value, if the block contains it and does not refer to an earlier one.
fn find(block: &[u8]) -> Option<(usize, Text)> {
    let mut at = 0;
    loop {
        let first = *block.get(at)?;
        if usize::from(first) == 0x80 | AUTHORITY {
            return Some((at, Text { at, coded: false, bytes: at + 1..at + 1 }));
        }
        if first & 0x80 != 0 {
            // An indexed header: name and value are in the table.
            at = number(block, at, 7)?.1;
            continue;
        }
        if first & 0xe0 == 0x20 {
            // A change of the table's size.
            at = number(block, at, 5)?.1;
            continue;
        }
        let (name, after) = number(block, at, if first & 0x40 != 0 { 6 } else { 4 })?;
        let (found, value) = match name {
            0 => {
                let name = text(block, after)?;
                (is_name(name.coded, &block[name.bytes.clone()]), name.bytes.end)
            }
            name if REGULAR.contains(&name) => return None,
            name => (name == AUTHORITY, after),
        };
        let value = text(block, value)?;
        if found {
            return Some((at, value));
        }
        at = value.bytes.end;
    }
}

fn is_name(coded: bool, bytes: &[u8]) -> bool {
    if coded { decode(bytes).is_some_and(|name| name == NAME) } else { bytes == NAME }
}

/// Decodes an integer that starts in the low bits of a byte. Returns it with the offset after it.
fn number(block: &[u8], at: usize, bits: u32) -> Option<(usize, usize)> {
    let mask = (1 << bits) - 1;
    let mut value = usize::from(*block.get(at)?) & mask;
    if value < mask {
        return Some((value, at + 1));
    }
    for (more, shift) in [0, 7, 14].into_iter().enumerate() {
        let byte = usize::from(*block.get(at + 1 + more)?);
        value += (byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some((value, at + 2 + more));
        }
    }
    None
}

fn text(block: &[u8], at: usize) -> Option<Text> {
    let (length, begins) = number(block, at, 7)?;
    let bytes = begins..begins + length;
    (bytes.end <= block.len()).then(|| Text { at, coded: block[at] & 0x80 != 0, bytes })
}

/// Decodes a Huffman-coded string; `None` if it has symbols that do not occur in an authority.
fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::with_capacity(coded.len() * 8 / 5);
    let (mut code, mut length) = (0_u32, 0);
    for bit in coded.iter().flat_map(|byte| (0..8).rev().map(move |bit| u32::from(byte >> bit & 1))) {
        (code, length) = (code << 1 | bit, length + 1);
        let (first, symbols) = CODES.get(length)?;
        if let Some(symbol) = code.checked_sub(*first).and_then(|nth| symbols.get(nth as usize)) {
            plain.push(*symbol);
            (code, length) = (0, 0);
        }
    }
    Some(plain)
}

#[cfg(test)]
mod tests;

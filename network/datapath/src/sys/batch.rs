//! Many elements of a map by one system call, or element by element where the kernel has no batches for the map.
#![expect(unsafe_code, reason = "system calls with pointers")]

use super::{
    call::{Command, bpf, pointer, raw},
    one_by_one,
};
use std::{io, os::fd::AsFd};

/// Elements fetched by one dump call. A hash answers ENOSPC when one bucket holds more; then it doubles.
const DUMP_BATCH: u32 = 4096;

#[repr(C)]
struct BatchAttr {
    in_batch: u64,
    out_batch: u64,
    keys: u64,
    values: u64,
    count: u32,
    fd: u32,
    elem_flags: u64,
    flags: u64,
}

/// Writes `count` elements; a failure has the number of those that were written before.
pub(crate) fn update_batch(fd: impl AsFd, keys: &[u8], values: &[u8], count: u32) -> Result<(), (usize, io::Error)> {
    let mut attr = BatchAttr {
        in_batch: 0,
        out_batch: 0,
        keys: pointer(keys.as_ptr()),
        values: pointer(values.as_ptr()),
        count,
        fd: raw(fd.as_fd()),
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: the caller passes `count` keys and values of this map's sizes; the kernel only reads.
    match unsafe { bpf(Command::MapUpdateBatch, &mut attr) } {
        Ok(_) => Ok(()),
        Err(error) if one_by_one::is_needed(&error) => one_by_one::update(fd.as_fd(), keys, values, count),
        Err(error) => Err((attr.count as usize, error)),
    }
}

/// Deletes `count` elements; a failure (also `ENOENT`, for a missing key) has the number of those that were deleted
/// before.
pub(crate) fn delete_batch(fd: impl AsFd, keys: &[u8], count: u32) -> Result<(), (usize, io::Error)> {
    let mut attr = BatchAttr {
        in_batch: 0,
        out_batch: 0,
        keys: pointer(keys.as_ptr()),
        values: 0,
        count,
        fd: raw(fd.as_fd()),
        elem_flags: 0,
        flags: 0,
    };
    // SAFETY: as in `update_batch`.
    match unsafe { bpf(Command::MapDeleteBatch, &mut attr) } {
        Ok(_) => Ok(()),
        Err(error) if one_by_one::is_needed(&error) => one_by_one::delete(fd.as_fd(), keys, count),
        Err(error) => Err((attr.count as usize, error)),
    }
}

/// Every element. Concurrent writers may make one appear twice or not at all, as with any walk of a map.
pub(crate) fn dump(fd: impl AsFd, key_len: usize, value_len: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    // The cursor is a bucket number for hashes and a key elsewhere.
    let cursor_len = key_len.max(4);
    let mut cursor: Option<Vec<u8>> = None;
    let mut batch = DUMP_BATCH;
    let mut rows = Vec::new();
    loop {
        let mut next = vec![0u8; cursor_len];
        let mut keys = vec![0u8; key_len * batch as usize];
        let mut values = vec![0u8; value_len * batch as usize];
        let mut attr = BatchAttr {
            in_batch: cursor.as_ref().map_or(0, |cursor| pointer(cursor.as_ptr())),
            out_batch: pointer(next.as_mut_ptr()),
            keys: pointer(keys.as_mut_ptr()),
            values: pointer(values.as_mut_ptr()),
            count: batch,
            fd: raw(fd.as_fd()),
            elem_flags: 0,
            flags: 0,
        };
        // SAFETY: the buffers hold `count` elements of this map's sizes, and the cursor a key.
        let done = match unsafe { bpf(Command::MapLookupBatch, &mut attr) } {
            Ok(_) => false,
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => true,
            Err(error) if error.raw_os_error() == Some(libc::ENOSPC) => {
                batch *= 2;
                continue;
            }
            Err(error) if one_by_one::is_needed(&error) => return one_by_one::dump(fd.as_fd(), key_len, value_len),
            Err(error) => return Err(error),
        };
        let pairs = keys.chunks_exact(key_len).zip(values.chunks_exact(value_len)).take(attr.count as usize);
        rows.extend(pairs.map(|(key, value)| (key.to_vec(), value.to_vec())));
        if done {
            return Ok(rows);
        }
        cursor = Some(next);
    }
}

//! Replaces batches for maps without them: tries before Linux 5.13, maps of maps before 5.19.
#![expect(unsafe_code, reason = "system calls with pointers")]

use super::{
    call::{Command, bpf, pointer, raw},
    map::{delete_elem, lookup_elem, map_info, update_elem},
};
use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
};

/// `ENOTSUPP`, the kernel's answer to a batch command that the map's type does not have. libc has no name for it.
const NOT_SUPPORTED: i32 = 524;

#[repr(C)]
struct NextKeyAttr {
    fd: u32,
    pad: u32,
    key: u64,
    next_key: u64,
}

/// Whether a batch command failed because the map has none.
pub(super) fn is_needed(error: &io::Error) -> bool {
    error.raw_os_error() == Some(NOT_SUPPORTED)
}

/// As [`super::batch::update_batch`].
pub(super) fn update(fd: BorrowedFd<'_>, keys: &[u8], values: &[u8], count: u32) -> Result<(), (usize, io::Error)> {
    let (key_len, value_len) = (keys.len() / count.max(1) as usize, values.len() / count.max(1) as usize);
    let rows = keys.chunks_exact(key_len).zip(values.chunks_exact(value_len)).enumerate();
    rows.into_iter().try_for_each(|(done, (key, value))| update_elem(fd, key, value).map_err(|error| (done, error)))
}

/// As [`super::batch::delete_batch`]: it stops at a key that is not there.
pub(super) fn delete(fd: BorrowedFd<'_>, keys: &[u8], count: u32) -> Result<(), (usize, io::Error)> {
    for (done, key) in keys.chunks_exact(keys.len() / count.max(1) as usize).enumerate() {
        match delete_elem(fd, key) {
            Ok(true) => {}
            Ok(false) => return Err((done, io::Error::from_raw_os_error(libc::ENOENT))),
            Err(error) => return Err((done, error)),
        }
    }
    Ok(())
}

/// As [`super::batch::dump`].
pub(super) fn dump(fd: BorrowedFd<'_>, key_len: usize, value_len: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    // A walk begins anew when the key that it stands on is deleted: without a bound it might never end.
    let most = map_info(fd)?.max_entries;
    let mut rows = Vec::new();
    let mut key: Option<Vec<u8>> = None;
    for _ in 0..most {
        let Some(next) = next_key(fd, key.as_deref(), key_len)? else { break };
        if let Some(value) = lookup_elem(fd, &next, value_len)? {
            rows.push((next.clone(), value));
        }
        key = Some(next);
    }
    Ok(rows)
}

/// The key after `key`, or the first one; `None` after the last.
fn next_key(fd: impl AsFd, key: Option<&[u8]>, key_len: usize) -> io::Result<Option<Vec<u8>>> {
    let mut next = vec![0; key_len];
    let mut attr = NextKeyAttr {
        fd: raw(fd.as_fd()),
        pad: 0,
        key: key.map_or(0, |key| pointer(key.as_ptr())),
        next_key: pointer(next.as_mut_ptr()),
    };
    // SAFETY: the caller passes this map's key size; both keys outlive the call.
    match unsafe { bpf(Command::MapGetNextKey, &mut attr) } {
        Ok(_) => Ok(Some(next)),
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

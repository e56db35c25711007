//! A map's memory, shared with the programs and with other processes.
#![expect(unsafe_code, reason = "memory that the kernel maps")]

use std::{
    io,
    ops::Deref,
    os::fd::{AsRawFd, OwnedFd},
    sync::atomic::AtomicU32,
};

/// The first words of an array with `BPF_F_MMAPABLE`.
pub(crate) struct SharedWords {
    start: *mut AtomicU32,
    count: usize,
}

// SAFETY: the mapping belongs to the process, and is only used as atomics.
unsafe impl Send for SharedWords {}
// SAFETY: as above.
unsafe impl Sync for SharedWords {}

impl SharedWords {
    pub(crate) fn new(map: &OwnedFd, count: usize) -> io::Result<Self> {
        let (bytes, rights) = (count * size_of::<u32>(), libc::PROT_READ | libc::PROT_WRITE);
        // SAFETY: a new mapping. The kernel refuses one that is longer than the map.
        match unsafe { libc::mmap(std::ptr::null_mut(), bytes, rights, libc::MAP_SHARED, map.as_raw_fd(), 0) } {
            libc::MAP_FAILED => Err(io::Error::last_os_error()),
            start => Ok(Self { start: start.cast(), count }),
        }
    }
}

impl Deref for SharedWords {
    type Target = [AtomicU32];

    fn deref(&self) -> &[AtomicU32] {
        // SAFETY: so many words are mapped until `drop`, from the start of a page.
        unsafe { std::slice::from_raw_parts(self.start, self.count) }
    }
}

impl Drop for SharedWords {
    fn drop(&mut self) {
        // SAFETY: the mapping of `new`, which nothing borrows any more.
        unsafe { libc::munmap(self.start.cast(), self.count * size_of::<u32>()) };
    }
}

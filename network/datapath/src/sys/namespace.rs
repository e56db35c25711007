//! The number by which programs know a network namespace.
#![expect(unsafe_code, reason = "a system call with pointers")]

use std::os::{fd::AsRawFd, unix::net::UnixDatagram};

const SO_NETNS_COOKIE: i32 = 71;

/// The cookie of the calling thread's network namespace; `None` before Linux 5.14.
#[must_use]
pub fn netns_cookie() -> Option<u64> {
    let socket = UnixDatagram::unbound().ok()?;
    let (mut cookie, mut size) = (0u64, size_of::<u64>() as libc::socklen_t);
    // SAFETY: the kernel writes at most `size` bytes.
    let result = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, SO_NETNS_COOKIE, (&raw mut cookie).cast(), &raw mut size)
    };
    (result == 0).then_some(cookie)
}

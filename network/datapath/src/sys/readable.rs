//! Lets tokio wait for a file descriptor that it has no type for.
#![expect(unsafe_code, reason = "tokio trusts whoever registers a descriptor")]

use netlink::ParameterChanges;
use std::io;
use tokio::io::unix::AsyncFd;

/// Owns a socket, which stays the same and open until it is dropped.
pub(crate) trait OwnsSocket: std::os::fd::AsRawFd {}
impl OwnsSocket for ParameterChanges {}
impl OwnsSocket for socket2::Socket {}

/// Registers it with tokio.
pub(crate) fn readable<T: OwnsSocket>(owner: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: the trait is implemented only above, for types that keep its promise.
    Ok(unsafe { AsyncFd::register(owner) }?)
}

//! Lets tokio wait for a file descriptor that it has no type for.
#![expect(unsafe_code, reason = "tokio trusts whoever registers a descriptor")]

use netlink::{NetworkChanges, ParameterChanges};
use std::io;
use tokio::io::unix::AsyncFd;

/// Owns a socket, which stays the same and open until it is dropped.
pub(crate) trait OwnsSocket: std::os::fd::AsRawFd {}
impl OwnsSocket for ParameterChanges {}
impl OwnsSocket for NetworkChanges {}

/// Registers it with tokio.
pub(crate) fn readable<T: OwnsSocket>(owner: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: the trait is implemented only above, for types that keep its promise.
    Ok(unsafe { AsyncFd::register(owner) }?)
}

/// Watches the node's devices, addresses and routes.
///
/// # Errors
/// When the kernel refuses a socket.
pub fn watch_network() -> io::Result<AsyncFd<NetworkChanges>> {
    readable(NetworkChanges::open().map_err(io::Error::other)?)
}

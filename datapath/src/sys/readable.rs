//! Lets tokio wait for a file descriptor that it has no type for.
#![expect(unsafe_code, reason = "tokio trusts whoever registers a descriptor")]

use netlink::ParameterChanges;
use std::io;
use tokio::io::unix::AsyncFd;

/// Registers the changes with tokio.
pub(crate) fn readable(changes: ParameterChanges) -> io::Result<AsyncFd<ParameterChanges>> {
    // SAFETY: it owns its socket, which stays the same and open until it is dropped.
    Ok(unsafe { AsyncFd::register(changes) }?)
}

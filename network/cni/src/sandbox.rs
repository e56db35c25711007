//! Checks that `CNI_NETNS` is a network namespace, before the agent is asked for anything.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use netlink::Namespace;

use crate::call::{Call, Command};
use crate::error::Error;

/// Fails for ADD and CHECK if it is not one. DEL is not checked, because the sandbox may be gone already.
pub(crate) fn check(call: &Call) -> Result<(), Error> {
    let Some(path) = call.netns.as_ref().filter(|_| matches!(call.command, Command::Add | Command::Check)) else {
        return Ok(());
    };
    let broken = |rule| Err(Error::Environment { name: "CNI_NETNS", rule });
    if !path.is_absolute() {
        return broken("is not an absolute path");
    }
    // `metadata` and not `open`: opening a FIFO would block until another process opens it.
    if !fs::metadata(path).is_ok_and(|metadata| metadata.is_file()) {
        return broken("names no file: is the sandbox still there?");
    }
    match Namespace::open_path(path).and_then(|namespace| namespace.enter(|| ())) {
        Err(netlink::Error::Namespace { source, .. }) if source.kind() == ErrorKind::InvalidInput => {
            broken("is not a network namespace")
        }
        // Other errors are reported when the interface is created.
        _ => Ok(()),
    }
}

/// Refuses the host's own network namespace: the pod's default route would replace the host's.
pub(crate) fn check_not_ours(netns: &Path) -> Result<(), Error> {
    let id = |path: &Path| fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()));
    match id(netns) {
        Some(found) if Some(found) == id(Path::new("/proc/thread-self/ns/net")) => {
            Err(Error::Environment { name: "CNI_NETNS", rule: "is the host's own network namespace, which is no pod" })
        }
        _ => Ok(()),
    }
}

//! Keeps reverse path filtering off where packets of pods pass.
//!
//! Their way back leaves through another device, and a pod's device has no IPv4 address: the filter drops everything then,
//! strict or loose. systemd's `50-default.conf` turns it on for each new device, a moment after it appears, and whoever
//! calls `sysctl --system` does so for all. Packages bring a file that wins over it; this is for everybody else.

use crate::{
    pins::{SHARED_DEVICES, WIREGUARD_DEVICES},
    sys,
};
use netlink::{ChangedDevices, ParameterChanges, pin_sysctl, read_sysctl, write_sysctl_if_exists};
use tokio::io::unix::AsyncFd;

/// The kernel goes by the larger value of `all` and of the device itself.
fn ours<'a>() -> impl Iterator<Item = &'a str> {
    ["all"].into_iter().chain(SHARED_DEVICES).chain(WIREGUARD_DEVICES)
}

/// Notices when somebody turns the filter on.
pub(crate) struct ReturnPath(Option<AsyncFd<ParameterChanges>>);

impl ReturnPath {
    /// Watches the kernel's parameters. When that fails, only the comparisons on the timer turn the filter off again.
    pub(crate) fn watch() -> Self {
        let changes = ParameterChanges::open().map_err(std::io::Error::other).and_then(sys::readable);
        if let Err(error) = &changes {
            tracing::warn!(%error, "cannot watch rp_filter; if something turns it on, only the regular comparison turns it off again");
        }
        Self(changes.ok())
    }

    /// Returns when parameters have changed, and on which devices.
    pub(crate) async fn changed(&mut self) -> ChangedDevices {
        let Some(changes) = &mut self.0 else { return std::future::pending().await };
        let heard = changes.readable_mut().await.map(|mut ready| {
            let changed = ready.get_inner_mut().take();
            ready.clear_ready();
            changed
        });
        heard.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot watch rp_filter; if something turns it on, only the regular comparison turns it off again");
            self.0 = None;
            ChangedDevices { is_incomplete: true, ..ChangedDevices::default() }
        })
    }
}

/// Turns the filter off on our devices and on those of `pods`.
pub(crate) fn open_all<'a>(pods: impl Iterator<Item = &'a str>) {
    open_each(ours().chain(pods));
}

fn open_each<'a>(devices: impl Iterator<Item = &'a str>) {
    for device in devices {
        match open(device) {
            Ok(true) => tracing::debug!(device, "somebody turned rp_filter on: it is off again"),
            Ok(false) => {}
            Err(error) => tracing::warn!(device, %error, "rp_filter may drop packets of pods"),
        }
    }
}

/// The same on the devices that have changed. Each new pod changes its own, so looking at all of them would cost more with each
/// pod.
pub(crate) fn open_changed<'a>(changed: &ChangedDevices, pods: impl Iterator<Item = &'a str>) {
    let is_changed = |device: &&str| changed.is_incomplete || changed.names.contains(*device);
    open_each(ours().chain(pods).filter(is_changed));
}

/// Turns the filter off on one device; true when it was on. A device that is gone has none.
pub(crate) fn open(device: &str) -> netlink::Result<bool> {
    let key = format!("net/ipv4/conf/{device}/rp_filter");
    match read_sysctl(&key).and_then(|value| pin_sysctl(&key, "0").map(|()| value != "0")) {
        Ok(was_on) => Ok(was_on),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Makes a strict filter on one of the node's devices a loose one.
///
/// Replies to translated flows arrive there, but the kernel checks them with the pod's address, for which the way back leads
/// through another device.
///
/// # Errors
/// The kernel's refusal.
pub fn accept_other_return_path(device: &str) -> netlink::Result<()> {
    let key = format!("net/ipv4/conf/{device}/rp_filter");
    if read_sysctl(&key).is_ok_and(|value| value == "1") && write_sysctl_if_exists(&key, "2")? {
        tracing::info!(device, "rp_filter is now 2: with 1 it would drop the replies to translated flows");
    }
    Ok(())
}

//! Limits a pod's bandwidth: the CNI capability `bandwidth`, which runtimes fill from the annotations
//! `kubernetes.io/ingress-bandwidth` and `kubernetes.io/egress-bandwidth`.
//!
//! The queues are in the pod's network namespace. The plugin `bandwidth` has its queues at the host's end of the pair,
//! which the datapath bypasses. With the bandwidth manager, the node delays what a pod sends.

use std::path::Path;

use netlink::{Namespace, TokenBucket};
use serde::Deserialize;

use crate::error::Error;
use crate::interface::in_namespace;

/// Smallest burst in bytes: two of the largest packets that TCP hands to a device.
const MIN_BURST: u64 = 128 << 10;

/// The limits in bits per second; 0: none. containerd writes the names with capitals.
///
/// Bursts are not read. Kubernetes has no annotation for them, and runtimes pass 512 MiB, which lifts most limits for minutes.
#[derive(Debug, Default, Clone, Copy, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Bandwidth {
    #[serde(alias = "IngressRate")]
    pub(crate) ingress_rate: u64,
    #[serde(alias = "EgressRate")]
    pub(crate) egress_rate: u64,
}

impl Bandwidth {
    /// Limits the pod's interface. The queues go with the sandbox.
    pub(crate) fn apply(&self, netns: &Path, ifname: &str, config: &api::Config) -> Result<(), Error> {
        if (self.ingress_rate, self.egress_rate, &config.congestion_control) == (0, 0, &None) {
            return Ok(());
        }
        let failed = |source| Error::Network { what: format!("limit the bandwidth of {ifname}"), source };
        in_namespace(&Namespace::open_path(netns).map_err(failed)?, |netlink| {
            if let Some(name) = &config.congestion_control {
                // The host may forbid it to other namespaces, and a pod works with any.
                netlink::write_sysctl("net/ipv4/tcp_congestion_control", name).ok();
            }
            let link = netlink.link(ifname)?.index;
            if let Some(bucket) = bucket(self.egress_rate).filter(|_| !config.bandwidth_manager) {
                netlink.limit_rate(link, bucket)?;
            }
            if let Some(bucket) = bucket(self.ingress_rate) {
                let name = format!("bw{link}");
                netlink.ensure_ifb(&name)?;
                let ifb = netlink.link(&name)?.index;
                netlink.limit_rate(ifb, bucket)?;
                netlink.set_up(ifb)?;
                netlink.redirect_ingress(link, ifb)?;
            }
            Ok(())
        })
        .map_err(failed)
    }
}

/// The bucket holds the traffic of 50 ms.
fn bucket(bits_per_second: u64) -> Option<TokenBucket> {
    let bytes_per_second = bits_per_second.div_ceil(8);
    let burst_bytes = u32::try_from((bytes_per_second / 20).max(MIN_BURST)).unwrap_or(u32::MAX);
    (bytes_per_second > 0).then_some(TokenBucket { bytes_per_second, burst_bytes })
}

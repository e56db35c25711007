//! What netfilter sees of the tunnel's packets.

use crate::{
    Error, MapId, conntrack,
    kernel::{Kernel, Pinned},
};
use ebpf_abi::{ConfigCell, Plain};
use netlink::UntrackedPort;
use std::{path::Path, time::Duration};

/// Exempts them from connection tracking.
pub const UNTRACKED: UntrackedPort<'_> = UntrackedPort { table: "causeway_tunnel" };

/// Leads them through the tunnel's device for a time, also where the programs would write the headers. It needs no agent.
pub struct TunnelDetour(Pinned);

impl TunnelDetour {
    /// Opens the maps now, so that their directory need not stay within reach.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn open(bpf_root: &Path) -> Result<Self, Error> {
        let mut kernel = Pinned::new(bpf_root);
        kernel.update(MapId::Config, &[])?;
        Ok(Self(kernel))
    }

    /// Makes it last at least so long. The kernel itself ends it.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn extend(&mut self, time: Duration) -> Result<(), Error> {
        let (now, cell) = (conntrack::now().map_err(Error::Clock)?, ConfigCell::TunnelDeviceUntil as u32);
        let until = u64::from(now.tick + ebpf_abi::ticks(time.as_secs() + 1, now.hz) + 1);
        let known = self.0.lookup(MapId::Config, cell.as_bytes())?.and_then(|bytes| u64::from_bytes(&bytes));
        let row = (cell.as_bytes().to_vec(), until.max(known.unwrap_or_default()).as_bytes().to_vec());
        Ok(self.0.update(MapId::Config, &[row])?)
    }
}

//! What the datapaths of a mesh have dropped, read from their pinned counters.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use datapath::kernel::Pinned;

/// Why the datapath drops a packet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reason {
    /// No rule allows it, or one denies it.
    Policy,
    SourceRange,
    NoBackend,
    NoEgressGateway,
    NotAuthenticated,
    Unencrypted,
}

/// Packets by the text of their reason, summed over all nodes.
pub(super) struct Drops(BTreeMap<&'static str, u64>);

impl Reason {
    /// As in the label `reason` of `cilium_drop_count_total`.
    pub(super) fn is(self, text: &str) -> bool {
        text.starts_with(match self {
            Self::Policy => "Policy denied",
            Self::SourceRange => "Denied by LB src range check",
            Self::NoBackend => "Service backend not found",
            Self::NoEgressGateway => "No egress gateway found",
            Self::NotAuthenticated => "Authentication required",
            Self::Unencrypted => "Traffic is unencrypted",
        })
    }
}

impl Drops {
    /// Those of the mesh that a namespace belongs to. Its name begins like the folder of that mesh's pins.
    pub(super) fn read(netns: &str) -> Result<Self> {
        let (mesh, _) = netns.split_once('-').with_context(|| format!("{netns} belongs to no mesh"))?;
        let mut drops = BTreeMap::new();
        for node in std::fs::read_dir(format!("/sys/fs/bpf/{mesh}"))? {
            for row in datapath::dump::metrics(&mut Pinned::new(&node?.path()))? {
                *drops.entry(row.reason).or_default() += row.packets;
            }
        }
        Ok(Self(drops))
    }

    /// The reasons whose counters have risen.
    pub(super) fn since(&self, earlier: &Self) -> Vec<&'static str> {
        let has_risen =
            |(reason, count): &(&&'static str, &u64)| **count > earlier.0.get(*reason).copied().unwrap_or(0);
        self.0.iter().filter(has_risen).map(|(reason, _)| *reason).collect()
    }
}

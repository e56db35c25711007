//! What the datapaths of a mesh have dropped, read from their pinned counters.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use datapath::kernel::Pinned;

use super::cluster::Cluster;
use super::peer::PORT;

/// Why the datapath drops a packet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reason {
    /// No rule allows it, or one denies it.
    Policy,
    SourceRange,
    NoBackend,
    NoEgressGateway,
    /// The node has nothing at its address.
    NoLocalPod,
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
            Self::NoLocalPod => "No matching local container found",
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

/// Proves that [`Peer::is_dropped`](super::peer::Peer::is_dropped) can fail where a connection gets no answer.
pub(super) fn the_silence_of_a_firewall_is_none(cluster: &Cluster) -> Result<()> {
    let to = cluster.far.at(false, PORT);
    cluster.far.run("nft 'table inet wall { chain in { type filter hook input priority 0; drop; }; }'")?;
    cluster.client.gets_no_answer(to)?;
    ensure!(cluster.client.is_dropped(to, Reason::Policy).is_err(), "the silence counts as a drop by policy");
    cluster.far.run("nft delete table inet wall").map(drop)
}

//! Which prefixes a peer has sent, so that they can be counted and taken back.

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::peer::Afi;

/// For each family the prefixes, and whether they are stale: left from a session that has ended gracefully.
#[derive(Default)]
pub(super) struct Received([BTreeMap<IpNet, bool>; 2]);

impl Received {
    /// False if the prefix is new, and there are `limit` already.
    pub(super) fn insert(&mut self, prefix: IpNet, limit: u32) -> bool {
        let known = &mut self.0[Afi::of(prefix.addr()) as usize];
        let has_room = known.len() < limit as usize || known.contains_key(&prefix);
        if has_room {
            known.insert(prefix, false);
        }
        has_room
    }

    pub(super) fn remove(&mut self, prefix: IpNet) -> bool {
        self.0[Afi::of(prefix.addr()) as usize].remove(&prefix).is_some()
    }

    pub(super) fn make_stale(&mut self, afi: Afi) {
        self.0[afi as usize].values_mut().for_each(|is_stale| *is_stale = true);
    }

    pub(super) fn take_stale(&mut self, afi: Afi) -> impl Iterator<Item = IpNet> {
        self.0[afi as usize].extract_if(.., |_, is_stale| *is_stale).map(|(prefix, _)| prefix)
    }
}

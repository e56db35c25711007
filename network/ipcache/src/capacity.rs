//! Shares the kernel's maps between clusters, so that a cluster with too many prefixes displaces only its own.
//!
//! A full map would refuse the rows of every cluster. So when the prefixes do not fit, our own cluster keeps all, and the
//! largest remote clusters are cut to the same number. What is left out is written when there is room again.

use std::collections::{BTreeMap, BTreeSet};

use model::{ClusterName, Prefix};
use statedb::Snapshot;
use tables::IpcacheRow;

use crate::RowOp;

/// How many rows the kernel holds of each address family.
#[derive(Debug, Clone, Copy)]
pub struct MapSizes {
    /// Single addresses.
    pub addresses: usize,
    /// Wider prefixes.
    pub ranges: usize,
}

/// The use of all four maps.
pub(crate) struct Capacity {
    own: ClusterName,
    maps: [Map; 4],
}

struct Map {
    size: usize,
    own_rows: usize,
    remote_rows: BTreeMap<ClusterName, usize>,
    left_out: BTreeMap<ClusterName, BTreeSet<Prefix>>,
}

// === impl Capacity ===

impl Capacity {
    pub(crate) fn new(own: ClusterName, MapSizes { addresses, ranges }: MapSizes) -> Self {
        let map = |size| Map { size, own_rows: 0, remote_rows: BTreeMap::new(), left_out: BTreeMap::new() };
        Self { own, maps: [addresses, addresses, ranges, ranges].map(map) }
    }

    /// The prefix is computed again, so it no longer counts as left out.
    pub(crate) fn forget(&mut self, prefix: Prefix) {
        self.maps[map_of(prefix)].left_out.retain(|_, prefixes| !(prefixes.remove(&prefix) && prefixes.is_empty()));
    }

    /// The row of a prefix passes from one cluster to another. `None`: there is no row.
    pub(crate) fn count(&mut self, prefix: Prefix, from: Option<&ClusterName>, to: Option<&ClusterName>) {
        let map = &mut self.maps[map_of(prefix)];
        for (cluster, change) in from.map(|from| (from, -1)).into_iter().chain(to.map(|to| (to, 1))) {
            if *cluster == self.own {
                map.own_rows = map.own_rows.saturating_add_signed(change);
            } else {
                let rows = map.remote_rows.entry(cluster.clone()).or_default();
                *rows = rows.saturating_add_signed(change);
            }
        }
    }

    /// Changes operations that were counted, so that `rows` fit afterwards. Returns the prefixes that have room again.
    pub(crate) fn fit(&mut self, ops: &mut Vec<RowOp>, rows: &Snapshot<IpcacheRow>) -> Vec<Prefix> {
        let mut returning = Vec::new();
        for (index, map) in self.maps.iter_mut().enumerate() {
            map.remote_rows.retain(|_, rows| *rows > 0);
            if map.remote_total() <= map.room() && map.left_out.is_empty() {
                continue;
            }
            let share = map.share();
            let is_excess = |map: &mut Map, row: &IpcacheRow| map_of(row.prefix) == index && map.leave_out(row, share);
            // New rows give way first, because nothing depends on them yet.
            ops.retain(
                |op| !matches!(op, RowOp::Upsert(row) if rows.get(&row.prefix).is_none() && is_excess(map, row)),
            );
            if map.remote_total() > map.room() + map.slack() {
                displace(ops, rows, |row| is_excess(map, row));
            }
            for (cluster, prefixes) in &map.left_out {
                let free = share.saturating_sub(map.remote_rows.get(cluster).copied().unwrap_or(0));
                returning.extend(prefixes.iter().take(free));
            }
        }
        returning
    }

    /// For each cluster that does not fit, how many of its prefixes have no row.
    pub(crate) fn left_out(&self) -> BTreeMap<ClusterName, usize> {
        let mut counts = BTreeMap::new();
        for (cluster, prefixes) in self.maps.iter().flat_map(|map| &map.left_out) {
            *counts.entry(cluster.clone()).or_default() += prefixes.len();
        }
        counts
    }
}

// === impl Map ===

impl Map {
    /// To displace rows takes a pass over the table, so it is done for this many at once.
    fn slack(&self) -> usize {
        self.size / 256
    }

    /// The rows of all remote clusters. A second slack stays free, because the kernel may get a new row before it loses an
    /// old one. If our own cluster is too large, others are not emptied for it.
    fn room(&self) -> usize {
        self.size.saturating_sub(self.own_rows + 2 * self.slack()).max(self.size / 8)
    }

    fn remote_total(&self) -> usize {
        self.remote_rows.values().sum()
    }

    /// The most rows that one remote cluster may have, such that all fit.
    fn share(&self) -> usize {
        let mut wanted = self.remote_rows.clone();
        for (cluster, prefixes) in &self.left_out {
            *wanted.entry(cluster.clone()).or_default() += prefixes.len();
        }
        let mut wanted: Vec<usize> = wanted.into_values().collect();
        wanted.sort_unstable();
        let mut room = self.room();
        for (at, rows) in wanted.iter().enumerate() {
            let equal = room / (wanted.len() - at);
            if *rows > equal {
                return equal;
            }
            room -= rows;
        }
        usize::MAX
    }

    /// Leaves a row out if its cluster has more than its share. Returns whether it did.
    fn leave_out(&mut self, row: &IpcacheRow, share: usize) -> bool {
        let cluster = &row.origin.cluster;
        let Some(rows) = self.remote_rows.get_mut(cluster).filter(|rows| **rows > share) else { return false };
        *rows -= 1;
        self.left_out.entry(cluster.clone()).or_default().insert(row.prefix);
        true
    }
}

fn map_of(prefix: Prefix) -> usize {
    2 * usize::from(!prefix.is_host()) + usize::from(prefix.addr().is_ipv6())
}

/// Deletes the rows that `is_excess` chooses among those that there would be after `ops`.
fn displace(ops: &mut Vec<RowOp>, rows: &Snapshot<IpcacheRow>, mut is_excess: impl FnMut(&IpcacheRow) -> bool) {
    let mut changed = BTreeSet::new();
    for op in ops.iter_mut() {
        match op {
            RowOp::Upsert(row) => {
                changed.insert(row.prefix);
                if is_excess(row) {
                    *op = RowOp::Delete(row.prefix);
                }
            }
            RowOp::Delete(prefix) => drop(changed.insert(*prefix)),
        }
    }
    let displaced = rows.iter().filter(|row| !changed.contains(&row.prefix) && is_excess(row));
    ops.extend(displaced.map(|row| RowOp::Delete(row.prefix)));
    ops.sort_by_key(|op| matches!(op, RowOp::Upsert(_)));
}

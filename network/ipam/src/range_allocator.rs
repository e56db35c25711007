//! Decides which node gets which ranges of pod addresses, and when a range is free again.
//!
//! A range of a pool is given to a node that asks for more addresses of it than its ranges have. It comes back only with
//! proof: its node has neither asked, nor published itself, nor an address in the range, for as long as keys outlive their
//! writer, in one and the same store.
//!
//! A restored store lacks the ranges that were given out after its snapshot, and their nodes may be slow to find it. Those are the
//! next ones in order, so it gives out others. It also has the ranges of nodes that have left since. So a node that uses a range
//! gets it, unless the node that has it on record is there too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{DEFAULT_POOL, IpFamily, NodeName, PodRange, Prefix, RangeDemand};

use crate::cluster_pool::{Start, overlap};
use crate::{ClusterPool, Pool};

/// What the allocator decides by. Each part must be complete.
#[derive(Debug, Clone, Default)]
pub struct RangeState {
    /// The id of the store that it was read from.
    pub cluster_id: u64,
    /// And the store's revision.
    pub revision: i64,
    /// The ID of the store in which the first range was given out, if that is known.
    pub first_store: Option<u64>,
    /// Nodes that ask, for as long as they live.
    pub requests: BTreeMap<NodeName, RangeDemand>,
    /// What was handed out.
    pub assigned: BTreeMap<NodeName, Vec<PodRange>>,
    /// The ranges that nodes say they have.
    pub published: BTreeMap<NodeName, Vec<Prefix>>,
    /// Addresses of pods.
    pub addresses: Vec<Prefix>,
    /// Addresses of others, such as Services. No new range has one of them.
    pub reserved: Vec<Prefix>,
}

impl RangeState {
    /// Whether a node has a range of this pool.
    pub fn has_range_of(&self, pool: &ClusterPool) -> bool {
        let assigned = self.assigned.values().flatten().map(|range| range.cidr);
        assigned.chain(self.published.values().flatten().copied()).any(|cidr| pool.covers(cidr))
    }

    /// Whether a range on a node's record is another node's now, while this one uses others.
    fn is_outdated(&self, node: &NodeName, range: Prefix) -> bool {
        let has_it = |ranges: &Vec<Prefix>| ranges.iter().any(|used| overlap(*used, range));
        let uses_others = self.published.get(node).is_some_and(|own| !own.is_empty() && !has_it(own));
        uses_others && self.published.values().any(has_it)
    }

    fn is_there(&self, node: &NodeName) -> bool {
        self.requests.contains_key(node) || self.published.contains_key(node)
    }
}

/// What the caller must write, or report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RangeDecision {
    /// These are the node's ranges from now on.
    Assign(NodeName, Vec<PodRange>),
    /// Take a node's ranges back.
    Reclaim(NodeName),
    /// No range of the pool is left for the node.
    Full(NodeName, Arc<str>),
}

impl fmt::Display for RangeDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Assign(node, ranges) => {
                let range = |range: &PodRange| format!("{} (pool {})", range.cidr, range.pool);
                write!(f, "node {node} has {}", ranges.iter().map(range).collect::<Vec<_>>().join(", "))
            }
            Self::Reclaim(node) => write!(f, "node {node} is gone, and its ranges are free again"),
            Self::Full(node, pool) => write!(f, "pool {pool} has no range left for node {node}"),
        }
    }
}

/// Hands out the ranges of a cluster.
#[derive(Debug)]
pub struct RangeAllocator {
    pools: BTreeMap<Arc<str>, Vec<ClusterPool>>,
    /// How long a node's keys outlive it.
    key_ttl: Duration,
    /// Since when nothing was seen of a node that has ranges.
    silent: BTreeMap<NodeName, Instant>,
    store: (u64, i64),
    start: Start,
}

// === impl RangeAllocator ===

impl RangeAllocator {
    /// Without pools.
    pub fn new(key_ttl: Duration) -> Self {
        Self { pools: BTreeMap::new(), key_ttl, silent: BTreeMap::new(), store: (0, 0), start: Start::First }
    }

    /// The pools by name, each with one of a family. Ranges that were handed out of others stay where they are.
    pub fn set_pools(&mut self, pools: BTreeMap<Arc<str>, Vec<ClusterPool>>) {
        self.pools = pools;
    }

    /// What must be done now; all of it fits together.
    pub fn plan(&mut self, now: Instant, seen: &RangeState) -> Vec<RangeDecision> {
        if seen.cluster_id != self.store.0 || seen.revision < self.store.1 {
            // Times of silence were measured in another store: start again.
            self.silent.clear();
        }
        self.store = (seen.cluster_id, seen.revision);
        let is_restored = seen.first_store.is_some_and(|first| first != seen.cluster_id);
        self.start = if is_restored { Start::Far(seen.cluster_id) } else { Start::First };
        let mut decisions = self.reclaim(now, seen);
        let assigned = seen.assigned.values().flatten().map(|range| range.cidr);
        let mut taken: Vec<Prefix> = assigned.chain(seen.published.values().flatten().copied()).collect();
        taken.extend(&seen.reserved);
        for (node, demand) in &seen.requests {
            let unrecorded = self.unrecorded(node, seen);
            for former in holders(&unrecorded, seen) {
                let reclaim = RangeDecision::Reclaim(former.clone());
                if !decisions.contains(&reclaim) {
                    decisions.push(reclaim);
                }
            }
            let recorded = seen.assigned.get(node).into_iter().flatten();
            let held: Vec<PodRange> =
                recorded.filter(|range| !seen.is_outdated(node, range.cidr)).cloned().chain(unrecorded).collect();
            let mut ranges = held.clone();
            for (pool, wanted) in demand {
                let before = (ranges.len(), taken.len());
                let lacks = IpFamily::ALL
                    .into_iter()
                    .any(|family| !self.fill(pool, family, wanted.of(family), &mut ranges, &mut taken));
                // A node needs a range of each family at first: its pods get an address of both.
                if lacks && **pool == *DEFAULT_POOL && !held.iter().any(|range| *range.pool == *DEFAULT_POOL) {
                    ranges.truncate(before.0);
                    taken.truncate(before.1);
                }
                if lacks {
                    decisions.push(RangeDecision::Full(node.clone(), Arc::clone(pool)));
                }
            }
            if !ranges.is_empty() && seen.assigned.get(node) != Some(&ranges) {
                decisions.push(RangeDecision::Assign(node.clone(), ranges));
            }
        }
        decisions
    }

    /// Adds ranges of a pool until they have as many addresses of a family as are wanted; false when none is left.
    fn fill(
        &self,
        pool: &Arc<str>,
        family: IpFamily,
        wanted: u32,
        ranges: &mut Vec<PodRange>,
        taken: &mut Vec<Prefix>,
    ) -> bool {
        let pools = self.pools.get(pool).map_or(&[][..], |pools| pools);
        let Some(source) = pools.iter().find(|source| source.family() == Some(family)) else {
            // A default pool may have one family only; a pool that nobody made has nothing.
            return !pools.is_empty() || wanted == 0;
        };
        let ours = |range: &&PodRange| range.pool == *pool && range.cidr.family() == family;
        let mut has: u128 = ranges.iter().filter(ours).map(|range| Pool::new(range.cidr).capacity()).sum();
        while has < u128::from(wanted) {
            let Some(cidr) = source.free(self.start, taken.iter()) else { return false };
            has += Pool::new(cidr).capacity();
            taken.push(cidr);
            ranges.push(PodRange { pool: Arc::clone(pool), cidr });
        }
        true
    }

    /// The ranges that a node says it has, that are not on its record, and that no other node which is there has. It has pods in
    /// them, and the record was lost with the store.
    fn unrecorded(&self, node: &NodeName, seen: &RangeState) -> Vec<PodRange> {
        let recorded = seen.assigned.get(node).map_or(&[][..], |ranges| ranges);
        let is_recorded = |range: Prefix| recorded.iter().any(|own| overlap(own.cidr, range));
        let is_of_another = |range: Prefix| {
            let published = seen.published.iter().filter(|(other, _)| *other != node).flat_map(|(_, ranges)| ranges);
            let assigned = seen.assigned.iter().filter(|(other, _)| seen.is_there(other));
            let assigned = assigned.flat_map(|(_, ranges)| ranges.iter().map(|range| &range.cidr));
            published.chain(assigned).any(|theirs| overlap(*theirs, range))
        };
        let own = seen.published.get(node).into_iter().flatten().copied();
        let pool_of = |cidr: Prefix| {
            let named = self.pools.iter().find(|(_, pools)| pools.iter().any(|pool| pool.covers(cidr)));
            named.map_or_else(|| DEFAULT_POOL.into(), |(name, _)| Arc::clone(name))
        };
        let free = own.filter(|range| !is_recorded(*range) && !is_of_another(*range));
        free.map(|cidr| PodRange { pool: pool_of(cidr), cidr }).collect()
    }

    fn reclaim(&mut self, now: Instant, seen: &RangeState) -> Vec<RangeDecision> {
        let is_silent = |node: &NodeName, ranges: &[PodRange]| {
            let used = || seen.addresses.iter().any(|address| ranges.iter().any(|range| overlap(range.cidr, *address)));
            !seen.is_there(node) && !used()
        };
        let silent: BTreeSet<&NodeName> =
            seen.assigned.iter().filter(|(node, ranges)| is_silent(node, ranges)).map(|(node, _)| node).collect();
        self.silent.retain(|node, _| silent.contains(node));
        let mut decisions = Vec::new();
        for node in silent {
            let since = *self.silent.entry(node.clone()).or_insert(now);
            if now.saturating_duration_since(since) >= self.key_ttl {
                decisions.push(RangeDecision::Reclaim(node.clone()));
            }
        }
        decisions
    }
}

/// The nodes that have one of these ranges on record.
fn holders<'a>(ranges: &[PodRange], seen: &'a RangeState) -> Vec<&'a NodeName> {
    if ranges.is_empty() {
        return Vec::new();
    }
    let is_among = |theirs: &PodRange| ranges.iter().any(|range| overlap(range.cidr, theirs.cidr));
    seen.assigned.iter().filter(|(_, theirs)| theirs.iter().any(is_among)).map(|(node, _)| node).collect()
}

#[cfg(test)]
mod tests {
    use model::Wanted;

    use super::*;

    const KEY_TTL: Duration = Duration::from_secs(900);

    fn shown(range: &PodRange) -> String {
        match &*range.pool {
            DEFAULT_POOL => range.cidr.to_string(),
            pool => format!("{pool}={}", range.cidr),
        }
    }

    struct Bench {
        allocator: RangeAllocator,
        now: Instant,
        seen: RangeState,
    }

    fn name(text: &str) -> NodeName {
        text.parse().unwrap()
    }

    impl Bench {
        fn new() -> Self {
            let pool = |text: &str, bits| {
                let range: Prefix = text.parse().unwrap();
                ClusterPool::try_new(vec![range], bits, range.family()).unwrap()
            };
            let pools = vec![pool("10.0.0.0/23", 24), pool("fd00::/104", 112)];
            let seen = RangeState { cluster_id: 1, revision: 1, ..RangeState::default() };
            let mut allocator = RangeAllocator::new(KEY_TTL);
            let blue = vec![pool("10.5.0.0/24", 28)];
            allocator.set_pools([("default".into(), pools), ("blue".into(), blue)].into());
            Self { allocator, now: Instant::now(), seen }
        }

        /// Carries out what is decided, a line each.
        fn turn(&mut self) -> String {
            let decisions = self.allocator.plan(self.now, &self.seen);
            self.seen.revision += 1;
            let mut lines = Vec::new();
            for decision in decisions {
                lines.push(match decision {
                    RangeDecision::Assign(node, ranges) => {
                        let text = ranges.iter().map(shown).collect::<Vec<_>>().join(" ");
                        self.seen.assigned.insert(node.clone(), ranges);
                        format!("{node}: {text}")
                    }
                    RangeDecision::Reclaim(node) => {
                        self.seen.assigned.remove(&node);
                        format!("{node} lost")
                    }
                    RangeDecision::Full(node, pool) => format!("{node} lacks {pool}"),
                });
            }
            lines.join(", ")
        }

        fn ask(&mut self, node: &str) {
            self.wants(node, &[("default", 1, 1)]);
        }

        fn wants(&mut self, node: &str, pools: &[(&str, u32, u32)]) {
            let demand = pools.iter().map(|(pool, ipv4, ipv6)| (Arc::from(*pool), Wanted { ipv4: *ipv4, ipv6: *ipv6 }));
            self.seen.requests.insert(name(node), demand.collect());
        }
    }

    #[test]
    fn every_node_gets_its_own_and_keeps_it() {
        let mut bench = Bench::new();
        bench.ask("a");
        bench.ask("b");
        assert_eq!(bench.turn(), "a: 10.0.0.0/24 fd00::/112, b: 10.0.1.0/24 fd00::1:0/112");
        assert_eq!(bench.turn(), "");
        bench.ask("c");
        assert_eq!(bench.turn(), "c lacks default", "half of what it needs is nothing");
    }

    #[test]
    fn a_range_comes_back_only_after_a_silence_of_a_leases_time() {
        let mut bench = Bench::new();
        bench.ask("a");
        bench.turn();
        bench.seen.requests.clear();
        bench.seen.addresses.push("10.0.0.9".parse().unwrap());
        bench.now += KEY_TTL * 9;
        assert_eq!(bench.turn(), "", "a pod has an address in it");
        bench.seen.addresses.clear();
        assert_eq!(bench.turn(), "", "the silence begins");
        bench.now += KEY_TTL - Duration::from_secs(1);
        assert_eq!(bench.turn(), "");
        bench.ask("a");
        assert_eq!(bench.turn(), "", "it is back");
        bench.seen.requests.clear();
        assert_eq!(bench.turn(), "");
        bench.now += KEY_TTL;
        bench.seen.cluster_id = 2;
        assert_eq!(bench.turn(), "", "another store proves nothing");
        bench.now += KEY_TTL;
        assert_eq!(bench.turn(), "a lost");
    }

    #[test]
    fn a_restored_store_gives_out_the_next_ranges_last() {
        let mut bench = Bench::new();
        (bench.seen.first_store, bench.seen.cluster_id) = (Some(1), 2);
        bench.ask("a");
        assert_eq!(bench.turn(), "a: 10.0.1.0/24 fd00::82:0/112");
        bench.ask("b");
        assert_eq!(bench.turn(), "b: 10.0.0.0/24 fd00::83:0/112");
    }

    /// A store that was wiped has forgotten who has what; nodes publish it again, and ask.
    #[test]
    fn what_a_node_has_is_written_down_again_and_no_one_gets_it_meanwhile() {
        let mut bench = Bench::new();
        bench.seen.published.insert(name("old"), vec!["10.0.0.0/24".parse().unwrap(), "fd00::/112".parse().unwrap()]);
        bench.ask("new");
        assert_eq!(bench.turn(), "new: 10.0.1.0/24 fd00::1:0/112");
        bench.ask("old");
        assert_eq!(bench.turn(), "old: 10.0.0.0/24 fd00::/112");
        // Two nodes that say they have the same: the second to ask gets another, or none.
        bench.seen.published.insert(name("twin"), vec!["10.0.0.0/24".parse().unwrap()]);
        bench.ask("twin");
        assert_eq!(bench.turn(), "twin lacks default");
    }

    /// Regression: the node that had left got the range back when it joined again, and the other's pods were disconnected.
    #[test]
    fn a_node_that_uses_a_range_takes_it_from_the_record_of_one_that_is_not_there() {
        let mut bench = Bench::new();
        bench.ask("left");
        bench.turn();
        bench.seen.published.insert(name("later"), vec!["10.0.0.0/24".parse().unwrap(), "fd00::/112".parse().unwrap()]);
        bench.ask("later");
        assert_eq!(bench.turn(), "later: 10.0.1.0/24 fd00::1:0/112", "the other one is there");
        bench.seen.requests.remove(&name("left"));
        assert_eq!(bench.turn(), "left lost, later: 10.0.1.0/24 fd00::1:0/112 10.0.0.0/24 fd00::/112");
        assert_eq!(bench.turn(), "");
    }

    #[test]
    fn a_record_follows_nodes_that_have_changed_their_ranges_since_a_snapshot() {
        let mut bench = Bench::new();
        bench.wants("a", &[("default", 1, 0)]);
        assert_eq!(bench.turn(), "a: 10.0.0.0/24");
        bench.seen.published.insert(name("a"), vec!["10.0.1.0/24".parse().unwrap()]);
        bench.seen.published.insert(name("b"), vec!["10.0.0.0/24".parse().unwrap()]);
        assert_eq!(bench.turn(), "a: 10.0.1.0/24");
        bench.wants("b", &[("default", 1, 0)]);
        assert_eq!(bench.turn(), "b: 10.0.0.0/24");
    }

    #[test]
    fn a_node_gets_ranges_of_each_pool_until_it_has_the_addresses_that_it_wants() {
        let mut bench = Bench::new();
        bench.wants("a", &[("default", 8, 8), ("blue", 14, 0), ("green", 1, 0)]);
        // A /28 has 13 addresses for pods.
        assert_eq!(bench.turn(), "a lacks green, a: blue=10.5.0.0/28 blue=10.5.0.16/28 10.0.0.0/24 fd00::/112");
        bench.wants("b", &[("default", 8, 8), ("blue", 1, 0)]);
        assert_eq!(bench.turn(), "a lacks green, b: blue=10.5.0.32/28 10.0.1.0/24 fd00::1:0/112");
        bench.wants("a", &[("default", 8, 8), ("blue", 27, 0)]);
        assert_eq!(bench.turn(), "a: blue=10.5.0.0/28 blue=10.5.0.16/28 10.0.0.0/24 fd00::/112 blue=10.5.0.48/28");
        bench.wants("a", &[("default", 1, 1)]);
        assert_eq!(bench.turn(), "", "nothing is taken from a node that lives");
        bench.wants("b", &[("default", 8, 8), ("blue", 1000, 0)]);
        assert!(bench.turn().starts_with("b lacks blue, b: "), "it gets what there is");
        let all: Vec<Prefix> = bench.seen.assigned.values().flatten().map(|range| range.cidr).collect();
        let shared = |at: usize| all[..at].iter().any(|other| overlap(*other, all[at]));
        assert!(!(0..all.len()).any(shared), "no address is in two ranges");
    }

    #[test]
    fn after_a_wipe_a_nodes_ranges_find_their_pools_again() {
        let mut bench = Bench::new();
        let cidrs = ["10.0.0.0/24", "10.5.0.16/28", "fd00::/112"].map(|cidr| cidr.parse().unwrap());
        bench.seen.published.insert(name("a"), cidrs.to_vec());
        bench.wants("a", &[("blue", 1, 0), ("default", 8, 8)]);
        assert_eq!(bench.turn(), "a: 10.0.0.0/24 blue=10.5.0.16/28 fd00::/112");
    }

    #[test]
    fn decisions_are_sentences_in_a_log() {
        let range = PodRange { pool: "blue".into(), cidr: "10.5.0.0/28".parse().unwrap() };
        let shown = |decision: RangeDecision| decision.to_string();
        assert_eq!(shown(RangeDecision::Assign(name("n1"), vec![range])), "node n1 has 10.5.0.0/28 (pool blue)");
        assert_eq!(shown(RangeDecision::Reclaim(name("n1"))), "node n1 is gone, and its ranges are free again");
        assert_eq!(shown(RangeDecision::Full(name("n1"), "blue".into())), "pool blue has no range left for node n1");
    }
}

//! Decides which nodes of a cluster are gone, from the reports of all its nodes.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeName;

/// Returns the nodes that more than half of the other nodes cannot reach. `says` maps each node to the nodes that it
/// cannot reach.
///
/// A report counts only if fewer nodes miss the reporting node than miss the node that it reports. So a node that is
/// cut off cannot outvote the others. If the network splits into halves, or two nodes miss each other, none is lost.
pub fn lost(nodes: &BTreeSet<NodeName>, says: &BTreeMap<NodeName, BTreeSet<NodeName>>) -> BTreeSet<NodeName> {
    let pairs = || {
        let voters = says.iter().filter(|(voter, _)| nodes.contains(voter));
        let pairs = voters.flat_map(|(voter, missed)| missed.iter().map(move |node| (voter, node)));
        pairs.filter(|(voter, node)| voter != node && nodes.contains(node))
    };
    let mut missed_by: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for (_, node) in pairs() {
        *missed_by.entry(node).or_default() += 1;
    }
    let mut heard: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for (voter, node) in pairs() {
        if missed_by.get(voter) < missed_by.get(node) {
            *heard.entry(node).or_default() += 1;
        }
    }
    let others = nodes.len().saturating_sub(1);
    heard.into_iter().filter(|(_, count)| 2 * count > others).map(|(node, _)| node.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> BTreeSet<NodeName> {
        text.split_whitespace().map(|name| name.parse().unwrap()).collect()
    }

    /// Parses `a: c d; b: c`: `a` cannot reach `c` and `d`, and `b` cannot reach `c`.
    #[track_caller]
    fn check(nodes: &str, says: &str, expected: &str) {
        let one = |part: &str| {
            let (voter, missed) = part.split_once(':')?;
            Some((voter.trim().parse().unwrap(), names(missed)))
        };
        let says = says.split(';').filter_map(one).collect();
        assert_eq!(lost(&names(nodes), &says), names(expected), "{nodes}: {says:?}");
    }

    #[test]
    fn only_what_most_others_say_counts() {
        check("a b c d", "a: d; b: d; c: d", "d");
        check("a b c d", "a: d; b: d", "d");
        check("a b c d", "a: d", "");
        check("a b c d", "", "");
        check("a b c d", "a: b c d", "");
        // `a` is cut off from the other nodes but still reaches the store.
        check("a b c d", "a: b c d; b: a; c: a; d: a", "a");
        check("a b c d", "a: d x; b: d x; x: a b c d; y: a", "d");
        // Reports that `c` and `d` wrote before they failed do not change the result.
        check("a b c d", "a: c d; b: c d; d: c", "c d");
        check("a b c d", "a: c d; b: c d; c: d; d: c", "c d");
        // With two nodes, the one that still reaches the store is believed. If both report each other, neither is lost.
        check("a b", "a: b", "b");
        check("a b", "a: b; b: a", "");
        check("a", "a: a", "");
        check("a b c d", "a: c d; b: c d; c: a b; d: a b", "");
    }
}

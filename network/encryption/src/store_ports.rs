//! The TCP ports of the stores that a node reads. It needs them to learn the keys, so node encryption must leave them alone.
//!
//! Each node publishes its own, and two nodes exempt those that both have. So neither sends in the clear what the other
//! would drop, and no other node can open a port that this one does not use.

use std::collections::BTreeSet;

use model::Node;

pub(crate) const ANNOTATION: &str = "causeway/store-ports";
/// As many as the programs can compare.
pub(crate) const MOST: usize = 8;
/// A store at a lower one is behind a balancer, and the nodes have other uses for that port.
const LOWEST: u16 = 1024;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StorePorts {
    pub(crate) exempt: Vec<u16>,
    /// Those that do not fit.
    pub(crate) left_out: Vec<u16>,
}

impl StorePorts {
    /// `always_clear` are exempt anyway.
    pub(crate) fn new(used: &BTreeSet<u16>, always_clear: &[u16]) -> Self {
        let mut exempt: Vec<u16> = used.range(LOWEST..).copied().filter(|port| !always_clear.contains(port)).collect();
        let left_out = exempt.split_off(exempt.len().min(MOST));
        Self { exempt, left_out }
    }
}

/// All ports that a node leaves clear. One that does not publish those of its options is taken to have `ours`.
pub(crate) fn exempted_by(node: &Node, ours: &[u16]) -> BTreeSet<u16> {
    let of_options = node.cluster_options().map_or_else(|| ours.to_vec(), |options| options.clear_ports().collect());
    let of_stores = node.annotations.get(ANNOTATION).into_iter().flat_map(|ports| ports.split(','));
    of_stores.filter_map(|text| text.parse().ok()).chain(of_options).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_ports_are_never_exempt_and_those_that_do_not_fit_are_named() {
        let used = [443, 2379].into_iter().chain(3000..3009).collect();
        let ports = StorePorts::new(&used, &[2379]);
        assert_eq!(ports, StorePorts { exempt: (3000..3008).collect(), left_out: vec![3008] });
    }
}

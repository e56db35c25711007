//! How often a node is probed.

use std::str::FromStr;
use std::time::Duration;

/// How rarely nodes are probed (`--connectivity-probe-frequency-ratio`): 0 is most often, 1 is least often.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Frequency(f64);

/// Base interval at ratio 0, in seconds. At ratio 1 it is 100 times as long.
const SHORTEST: f64 = 0.5;

// === impl Frequency ===

impl Frequency {
    /// Returns the time between two probes of one node, in a cluster of `nodes` nodes. At the default ratio this is 5 s
    /// times ln(1 + `nodes`).
    ///
    /// The formula is Cilium's (pkg/backoff, `ClusterSizeDependantInterval`). The base is shorter, so that a dead node
    /// is noticed within 30 s.
    pub fn interval(self, nodes: usize) -> Duration {
        let base = SHORTEST * 100_f64.powf(self.0);
        Duration::from_secs_f64(base * (nodes.max(1) as f64).ln_1p())
    }
}

impl Default for Frequency {
    fn default() -> Self {
        Self(0.5)
    }
}

impl FromStr for Frequency {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        ratio.map(Self).ok_or_else(|| format!("{text:?} is no number from 0 to 1"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_nodes_are_probed_less_often_each() {
        let seconds = |nodes| Frequency::default().interval(nodes).as_secs();
        assert_eq!([1, 3, 10, 100, 1000, 5000].map(seconds), [3, 6, 11, 23, 34, 42]);
        let of = |ratio: &str| ratio.parse::<Frequency>().map(|frequency| frequency.interval(10).as_secs());
        assert_eq!([of("0"), of("1")], [Ok(1), Ok(119)]);
        assert!(of("1.1").is_err() && of("-1").is_err() && of("NaN").is_err() && of("often").is_err());
    }
}

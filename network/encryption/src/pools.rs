//! The ranges by which the pods of nodes that are not known yet are recognised.

use model::{Node, Prefix};

use crate::Config;

/// The given ranges may narrow a pool, but only if they cover the node's own pods in it. Otherwise they were meant as an addition.
pub(crate) fn closed(config: &Config, own: &Node) -> Vec<Prefix> {
    let given = &config.options.encryption_strict_egress_cidr;
    let is_needed = |pool: &&Prefix| given.is_empty() || outside(own, given).any(|pods| pool.covers(pods));
    config.pools.borrow().iter().filter(is_needed).chain(given).copied().collect()
}

/// The node's ranges of pods that none of these covers.
pub(crate) fn outside<'a>(own: &'a Node, ranges: &'a [Prefix]) -> impl Iterator<Item = Prefix> + 'a {
    own.pod_cidrs().filter(|pods| !ranges.iter().any(|range| range.covers(*pods)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::tests::config;

    #[test]
    fn a_pool_stays_closed_unless_the_given_ranges_cover_the_own_pods() {
        let closed_with = |given: &str| {
            let mut config = config(&["--enable-wireguard", &format!("--encryption-strict-egress-cidr={given}")]);
            let pools = vec!["10.0.0.0/8".parse().unwrap(), "fd10::/32".parse().unwrap()];
            config.pools = tokio::sync::watch::channel(pools).1;
            config.own.ipv6_alloc_cidr = "fd10:0:1::/64".parse().ok();
            Vec::from_iter(closed(&config, &config.own).iter().map(Prefix::to_string))
        };
        assert_eq!(closed_with("192.0.2.100/32"), ["10.0.0.0/8", "fd10::/32", "192.0.2.100"]);
        assert_eq!(closed_with("10.8.0.0/16"), ["10.0.0.0/8", "fd10::/32", "10.8.0.0/16"]);
        assert_eq!(closed_with("10.0.0.0/16"), ["fd10::/32", "10.0.0.0/16"]);
    }
}

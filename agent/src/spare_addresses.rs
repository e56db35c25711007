//! Chooses the addresses of this node's health endpoint and of its Envoy: the last of the node's range, which no pod gets.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{IpFamily, Node, Prefix};

/// Number of addresses to try. Pods that an earlier version started may have the last ones, which it did not reserve.
const TRIES: u128 = 64;

/// A range with fewer host bits than this is too small for such an address.
const SPARE_BITS: u32 = 4;

/// Adds a health address in each family in which the node has a pod range, unless its objects name one.
pub(crate) fn add_health(node: &mut Node, ipam: &ipam::Ipam) {
    if node.ipv4_health_ip.is_none()
        && let Some(IpAddr::V4(ip)) = choose(node, ipam, IpFamily::Ipv4)
    {
        node.ipv4_health_ip = Some(ip);
    }
    if node.ipv6_health_ip.is_none()
        && let Some(IpAddr::V6(ip)) = choose(node, ipam, IpFamily::Ipv6)
    {
        node.ipv6_health_ip = Some(ip);
    }
}

/// The same for the ingress addresses.
pub(crate) fn add_ingress(node: &mut Node, ipam: &ipam::Ipam) {
    if let (None, Some(IpAddr::V4(ip))) = (node.ipv4_ingress_ip, choose(node, ipam, IpFamily::Ipv4)) {
        node.ipv4_ingress_ip = Some(ip);
    }
    if let (None, Some(IpAddr::V6(ip))) = (node.ipv6_ingress_ip, choose(node, ipam, IpFamily::Ipv6)) {
        node.ipv6_ingress_ip = Some(ip);
    }
}

fn choose(node: &Node, ipam: &ipam::Ipam, family: IpFamily) -> Option<IpAddr> {
    let range = node.pod_cidrs().find(|range| range.family() == family)?;
    let in_use = |ip: &IpAddr| {
        let pods = ipam.ranges().any(|(_, pool)| pool.owners().contains_key(ip));
        pods || node.health_ips().chain(node.ingress_ips()).any(|taken| taken == *ip)
    };
    last(range).find(|ip| !in_use(ip))
}

/// Returns the last addresses of a range, backwards, without the very last: in IPv4 it is the broadcast address.
fn last(range: Prefix) -> impl Iterator<Item = IpAddr> {
    let width = if range.is_ipv4() { 32 } else { 128 };
    let bits = width - u32::from(range.bits());
    let end = u128::MAX.checked_shr(128 - bits).unwrap_or_default();
    let tries = if bits < SPARE_BITS { 0 } else { TRIES.min(end / 2) };
    (1..=tries).map(move |back| match range.addr() {
        IpAddr::V4(base) => Ipv4Addr::from_bits(base.to_bits() | (end - back) as u32).into(),
        IpAddr::V6(base) => Ipv6Addr::from_bits(base.to_bits() | (end - back)).into(),
    })
}

#[cfg(test)]
mod tests {
    use ipam::{Ipam, PoolNames};

    use super::*;

    fn node(ranges: [&str; 2]) -> Node {
        let mut node = Node::new("a".parse().unwrap(), "east".parse().unwrap(), Default::default());
        [node.ipv4_alloc_cidr, node.ipv6_alloc_cidr] = ranges.map(|range| range.parse().ok());
        node
    }

    fn chosen(mut node: Node, ipam: &Ipam) -> String {
        add_health(&mut node, ipam);
        node.health_ips().map(|ip| ip.to_string()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn it_is_the_last_that_no_pod_has_and_small_ranges_have_none() {
        let folder = tempfile::tempdir().unwrap();
        let open = |ranges: [&str; 2], file: &str| {
            Ipam::open(ranges.iter().filter_map(|range| range.parse().ok()), &folder.path().join(file)).unwrap()
        };
        let ranges = ["10.0.0.0/24", "fd00::/64"];
        let mut ipam = open(ranges, "a");
        assert_eq!(chosen(node(ranges), &ipam), "10.0.0.254 fd00::ffff:ffff:ffff:fffe");
        for pod in 2..=254 {
            ipam.allocate(&format!("pod-{pod}"), &PoolNames::default()).unwrap();
        }
        ipam.release("10.0.0.250".parse().unwrap()).unwrap();
        assert_eq!(chosen(node(ranges), &ipam), "10.0.0.250 fd00::ffff:ffff:ffff:fffe");
        assert_eq!(chosen(node(["10.7.0.16/28", ""]), &ipam), "10.7.0.30");
        assert_eq!(chosen(node(["10.7.0.0/29", "fd07::/126"]), &ipam), "");
        let mut given = node(ranges);
        given.ipv4_health_ip = "10.0.0.9".parse().ok();
        assert!(chosen(given, &ipam).starts_with("10.0.0.9 "), "who chose one keeps it");
    }
}

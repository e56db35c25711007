//! What the policy of a pod says of one of its queries.

use std::net::{IpAddr, SocketAddr};

use model::{Direction, EndpointId, NumericIdentity, PortProto, Prefix, Protocol};
use tables::{PolicyLookup, PolicyVerdict};

use crate::Inputs;

/// Stands for the name of a query that cannot be read. Only the pattern `*` matches it, so such a query passes only
/// where every name does.
const UNREADABLE: &str = "\\";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allowed,
    /// The pod may talk to the server, but not ask for this name.
    Forbidden,
}

/// `None` if the sender is no pod or may not talk to this server. The kernel would have dropped the packet, had it known.
pub(crate) fn judge(
    inputs: &Inputs,
    pod: IpAddr,
    server: SocketAddr,
    proto: Protocol,
    name: Option<&str>,
) -> Option<(EndpointId, Verdict)> {
    if !is_routable(server.ip()) {
        return None;
    }
    let (endpoints, rows, pod) = (inputs.endpoints.snapshot(), inputs.policy.snapshot(), pod.to_string());
    let endpoint = endpoints.by("ip", pod.as_str()).next()?;
    let (set, remote, port) =
        (endpoint.identity?, identity(inputs, server.ip()), PortProto { proto, port: server.port() });
    let policy = PolicyLookup::new(&rows, inputs.aggregates);
    if policy.allows_name(set, remote, port, name.unwrap_or(UNREADABLE)) {
        return Some((endpoint.id, Verdict::Allowed));
    }
    let row = policy.row(set, Direction::Egress, remote, port)?;
    (row.verdict == PolicyVerdict::Dns).then_some((endpoint.id, Verdict::Forbidden))
}

/// A pod can write any destination into a packet. Through the proxy it must not reach what listens on the node's loopback
/// device, nor an IPv4 address under the policy of an IPv6 one.
fn is_routable(server: IpAddr) -> bool {
    let is_special = match server {
        IpAddr::V4(ip) => ip.is_broadcast() || ip.octets()[0] == 0,
        IpAddr::V6(ip) => ip.is_unspecified() || ip.is_unicast_link_local() || ip.to_ipv4_mapped().is_some(),
    };
    !(is_special || server.is_loopback() || server.is_multicast())
}

/// That of the longest prefix in the ipcache, as in the kernel.
fn identity(inputs: &Inputs, address: IpAddr) -> NumericIdentity {
    let ipcache = inputs.ipcache.snapshot();
    let mut prefixes = Prefix::host(address).widening();
    let world = match address {
        _ if !(inputs.families.ipv4 && inputs.families.ipv6) => NumericIdentity::WORLD,
        IpAddr::V4(_) => NumericIdentity::WORLD_IPV4,
        IpAddr::V6(_) => NumericIdentity::WORLD_IPV6,
    };
    prefixes.find_map(|prefix| ipcache.get(&prefix)).map_or(world, |row| row.identity)
}

#[cfg(test)]
mod tests {
    use model::NamePattern;

    use super::*;

    #[test]
    fn only_the_star_matches_an_unreadable_query() {
        let matches = |pattern: &str| pattern.parse::<NamePattern>().unwrap().matches(UNREADABLE);
        assert!(matches("*") && !["*.*", "**.*", "*a*", "**.com"].into_iter().any(matches));
    }

    #[test]
    fn no_query_is_forwarded_to_the_node_s_loopback_or_to_a_group() {
        let check = |addresses: &str, expected| {
            addresses.split(' ').for_each(|text| assert_eq!(is_routable(text.parse().unwrap()), expected, "{text}"));
        };
        check("10.96.0.10 169.254.20.10 fd00::53", true);
        check("127.0.0.53 0.0.0.0 224.0.0.251 255.255.255.255 :: ::1 ::ffff:10.0.0.1 fe80::1 ff02::fb", false);
    }
}

//! Parses a range of pod addresses.

use std::net::IpAddr;

use model::Prefix;

/// Parses `--ipv4-range` and `--ipv6-range`: a prefix in its normal form.
pub(crate) fn pod_range(text: &str) -> Result<Prefix, String> {
    let prefix: Prefix = text.parse().map_err(|error: model::InvalidPrefix| error.to_string())?;
    if !text.contains('/') {
        let wide = if prefix.is_ipv4() { 24 } else { 64 };
        return Err(format!("{text} is a single address; a range is written as {text}/{wide} with the host bits zero"));
    }
    let normal = format!("{}/{}", prefix.addr(), prefix.bits());
    if normal != text.to_lowercase() {
        return Err(format!("{text} is not in normal form: did you mean {normal}?"));
    }
    let addr = prefix.addr();
    let odd = match addr {
        IpAddr::V4(ip) if ip.is_loopback() => Some("loopback"),
        IpAddr::V4(ip) if ip.is_link_local() => Some("link-local"),
        IpAddr::V4(ip) if ip.octets()[0] >= 224 => Some("multicast or reserved"),
        IpAddr::V6(ip) if ip.is_unicast_link_local() => Some("link-local"),
        IpAddr::V6(ip) if ip.is_multicast() => Some("multicast"),
        ip if ip.is_unspecified() || prefix.bits() < 4 => Some("unspecified or the whole space of"),
        IpAddr::V6(ip) if ip.is_loopback() => Some("loopback"),
        _ => None,
    };
    if let Some(what) = odd {
        return Err(format!("{text} holds {what} addresses, which no pod can have"));
    }
    if ipam::Pool::new(prefix).capacity() == 0 {
        let widest = if prefix.is_ipv4() { 30 } else { 126 };
        return Err(format!("{text} has no room for a router and a pod: at most /{widest}"));
    }
    Ok(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_in_normal_form_and_usable() {
        fn check(text: &str, expected: &str) {
            let got = pod_range(text).map_or_else(|error| error, |range| range.to_string());
            assert!(got.contains(expected), "{text}: {got}");
        }
        check("10.0.0.0/8", "10.0.0.0/8");
        check("FD00::/64", "fd00::/64");
        check("10.0.0.1/8", "did you mean 10.0.0.0/8?");
        check("10.0.0.0/33", "too long");
        check("10.0.0.0", "10.0.0.0/24");
        check("::ffff:10.0.0.0/104", "did you mean 10.0.0.0/8?");
        check("fd00:0::/64", "did you mean fd00::/64?");
        check("10.0.0.0/31", "at most /30");
        check("127.0.0.0/8", "loopback");
        check("0.0.0.0/0", "whole space");
        check("fe80::/64", "link-local");
    }
}

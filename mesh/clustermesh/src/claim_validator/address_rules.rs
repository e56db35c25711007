//! Which addresses and reserved identities another cluster can have at all, whoever else has them.

use std::net::IpAddr;

use model::{NumericIdentity, Prefix};
use reflector::AddressError;

/// Prefixes wider than these are no cluster's pods: 10.0.0.0/9 has eight million.
const WIDEST: (u8, u8) = (9, 33);

/// The reserved identities that another cluster's addresses may have.
pub(super) const SHARED_IDENTITIES: [NumericIdentity; 3] =
    [NumericIdentity::HEALTH, NumericIdentity::REMOTE_NODE, NumericIdentity::INGRESS];

/// Whether a prefix can be anybody's pods or nodes at all.
pub(super) fn usable(prefix: Prefix) -> Result<(), AddressError> {
    let widest = if prefix.is_ipv4() { WIDEST.0 } else { WIDEST.1 };
    if prefix.bits() < widest {
        return Err(AddressError::TooWide { prefix, widest });
    }
    let special = match prefix.addr() {
        IpAddr::V4(ip) if ip.is_loopback() => Some("loopback"),
        IpAddr::V4(ip) if ip.is_link_local() => Some("link-local"),
        IpAddr::V4(ip) if ip.is_multicast() => Some("multicast"),
        IpAddr::V4(ip) if ip.octets()[0] == 0 || ip.octets()[0] >= 240 => Some("unspecified or reserved"),
        IpAddr::V6(ip) if ip.is_loopback() || ip.is_unspecified() => Some("loopback or unspecified"),
        IpAddr::V6(ip) if ip.is_unicast_link_local() => Some("link-local"),
        IpAddr::V6(ip) if ip.is_multicast() => Some("multicast"),
        _ => None,
    };
    special.map_or(Ok(()), |kind| Err(AddressError::Special { prefix, kind }))
}

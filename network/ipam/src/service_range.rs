//! A range of Services' addresses: objects name addresses of its lower half, and those of the upper half are handed out.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{IpFamily, Prefix};

/// The addresses of one family that Services have.
///
/// As in Kubernetes, half of them stay for objects that name their own: who writes one by hand takes it from the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceRange(Prefix);

/// A range that Services cannot have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidServiceRange {
    /// Of the wrong family.
    #[error("{0} is not {1}")]
    Family(Prefix, IpFamily),
    /// Nothing would be handed out.
    #[error("{range} has no address to hand out: at most /{most}")]
    Narrow {
        /// The range.
        range: Prefix,
        /// The narrowest.
        most: u8,
    },
    /// Nobody can send anything there.
    #[error("{0} holds {1} addresses, which no Service can have")]
    Unusable(Prefix, &'static str),
}

// === impl ServiceRange ===

impl ServiceRange {
    /// A range of this family.
    ///
    /// # Errors
    ///
    /// [`InvalidServiceRange`].
    pub fn try_new(range: Prefix, family: IpFamily) -> Result<Self, InvalidServiceRange> {
        if IpFamily::of(range.addr()) != family {
            return Err(InvalidServiceRange::Family(range, family));
        }
        let most = if range.is_ipv4() { 30 } else { 126 };
        if range.bits() > most {
            return Err(InvalidServiceRange::Narrow { range, most });
        }
        let what = match range.addr() {
            _ if range.bits() < 4 => Some("all kinds of"),
            ip if ip.is_unspecified() => Some("unspecified"),
            ip if ip.is_loopback() => Some("loopback"),
            IpAddr::V4(ip) if ip.octets()[0] >= 224 => Some("multicast or reserved"),
            IpAddr::V4(ip) if ip.is_link_local() => Some("link-local"),
            IpAddr::V6(ip) if ip.is_unicast_link_local() => Some("link-local"),
            ip if ip.is_multicast() => Some("multicast"),
            _ => None,
        };
        what.map_or(Ok(Self(range)), |what| Err(InvalidServiceRange::Unusable(range, what)))
    }

    /// All of it.
    pub fn prefix(self) -> Prefix {
        self.0
    }

    /// The family of its addresses.
    pub fn family(self) -> IpFamily {
        IpFamily::of(self.0.addr())
    }

    /// How many addresses there are to hand out: the upper half without the last one, which IPv4 may take for a broadcast.
    pub(crate) fn capacity(self) -> u128 {
        self.half() - 1
    }

    /// One of them, from 0 on.
    pub(crate) fn at(self, index: u128) -> IpAddr {
        let ip = number(self.0.addr()) + self.half() + index;
        match self.family() {
            // The index is within the range, so it fits.
            IpFamily::Ipv4 => Ipv4Addr::from_bits(ip as u32).into(),
            IpFamily::Ipv6 => Ipv6Addr::from_bits(ip).into(),
        }
    }

    /// The index behind the last address of `other`, where that begins before; [`Self::capacity`] at most.
    pub(crate) fn behind(self, other: Prefix) -> u128 {
        let width = if self.0.is_ipv4() { 32 } else { 128 };
        let end = number(other.addr())
            .saturating_add(1u128.checked_shl(width - u32::from(other.bits())).unwrap_or(u128::MAX));
        end.saturating_sub(number(self.0.addr()) + self.half()).min(self.capacity())
    }

    fn half(self) -> u128 {
        let width = if self.0.is_ipv4() { 32 } else { 128 };
        1 << (width - self.0.bits() - 1)
    }
}

fn number(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upper_half_is_handed_out_without_its_last_address() {
        fn check(range: &str, count: u128, first: &str, last: &str) {
            let prefix: Prefix = range.parse().unwrap();
            let range = ServiceRange::try_new(prefix, IpFamily::of(prefix.addr())).unwrap();
            let got = (range.capacity(), range.at(0).to_string(), range.at(range.capacity() - 1).to_string());
            assert_eq!(got, (count, first.to_owned(), last.to_owned()), "{range:?}");
        }
        check("172.30.0.0/16", 32767, "172.30.128.0", "172.30.255.254");
        check("10.96.0.0/12", 524_287, "10.104.0.0", "10.111.255.254");
        check("10.96.0.0/30", 1, "10.96.0.2", "10.96.0.2");
        check("fd00::/112", 32767, "fd00::8000", "fd00::fffe");
    }

    #[test]
    fn ranges_that_services_cannot_have_are_refused() {
        fn check(range: &str, family: IpFamily, expect: &str) {
            let error = ServiceRange::try_new(range.parse().unwrap(), family).unwrap_err();
            assert_eq!(error.to_string(), expect);
        }
        check("fd00::/112", IpFamily::Ipv4, "fd00::/112 is not IPv4");
        check("10.0.0.0/31", IpFamily::Ipv4, "10.0.0.0/31 has no address to hand out: at most /30");
        check("fd00::1", IpFamily::Ipv6, "fd00::1 has no address to hand out: at most /126");
        check("127.0.0.0/8", IpFamily::Ipv4, "127.0.0.0/8 holds loopback addresses, which no Service can have");
        check("fe80::/64", IpFamily::Ipv6, "fe80::/64 holds link-local addresses, which no Service can have");
        check(
            "240.0.0.0/4",
            IpFamily::Ipv4,
            "240.0.0.0/4 holds multicast or reserved addresses, which no Service can have",
        );
    }
}

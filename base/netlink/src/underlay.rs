//! The device and addresses by which other hosts reach this one, when nobody names them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::{Link, Netlink, Result, Route};

/// A device, and its own addresses that other hosts can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Underlay {
    pub link: Link,
    pub ipv4: Option<Ipv4Addr>,
    /// A global one that stays: no privacy address, which changes every day.
    pub ipv6: Option<Ipv6Addr>,
}

/// When the source that the default route names is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteSource {
    Always,
    /// Only if it is a primary IPv4 address of the device.
    IfPrimary,
}

impl Netlink {
    /// The device of this name, or of the default route, IPv4's first; `None` without one.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses, and when there is no device of this name.
    pub fn underlay(&mut self, device: Option<&str>) -> Result<Option<Underlay>> {
        self.underlay_with(device, RouteSource::Always)
    }

    /// The same, with a choice of the addresses.
    ///
    /// # Errors
    /// As above.
    pub fn underlay_with(&mut self, device: Option<&str>, taken: RouteSource) -> Result<Option<Underlay>> {
        // The kernel lists the route that it prefers first.
        let default = self.routes(None)?.into_iter().find(is_default);
        let link = match (device, &default) {
            (Some(name), _) => self.link(name)?,
            (None, Some(route)) => match self.links()?.into_iter().find(|link| link.index == route.link) {
                Some(link) => link,
                None => return Ok(None),
            },
            (None, None) => return Ok(None),
        };
        self.with_addresses(link, default.as_ref(), taken).map(Some)
    }

    /// The device by which packets with an address of `holder` leave: `holder` itself, unless that carries nothing. Then it is
    /// the one with the smallest MTU among the default route's, or while there is none, among all cards that are up.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses.
    pub fn carrier(&mut self, holder: Link, is_card: impl Fn(&Link) -> bool) -> Result<Link> {
        if !holder.carries_nothing() {
            return Ok(holder);
        }
        let defaults: Vec<u32> = self.routes(None)?.into_iter().filter(is_default).map(|route| route.link).collect();
        let cards = self.links()?.into_iter().filter(|link| link.up && !link.carries_nothing() && is_card(link));
        Ok(cards.min_by_key(|link| (!defaults.contains(&link.index), link.mtu)).unwrap_or(holder))
    }

    fn with_addresses(&mut self, link: Link, default: Option<&Route>, taken: RouteSource) -> Result<Underlay> {
        let addresses = self.lasting_addresses(link.index)?;
        // What the kernel itself would send from. In routed networks, that address is on `lo`.
        let source = default.filter(|route| route.link == link.index).and_then(|route| route.source);
        let source = source.filter(|ip| taken == RouteSource::Always || (ip.is_ipv4() && addresses.contains(ip)));
        let ipv4 = source.into_iter().chain(addresses.iter().copied()).find_map(|address| match address {
            IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_link_local() => Some(ip),
            _ => None,
        });
        let ipv6 = source.iter().chain(&addresses).find_map(|address| match address {
            IpAddr::V6(ip) if !ip.is_loopback() && !ip.is_unicast_link_local() => Some(*ip),
            _ => None,
        });
        Ok(Underlay { link, ipv4, ipv6 })
    }
}

/// Some kernels have an IPv6 default route that leads nowhere, without a gateway.
fn is_default(route: &Route) -> bool {
    route.destination.prefix_len() == 0 && (route.destination.addr().is_ipv4() || route.via.is_some())
}

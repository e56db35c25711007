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

impl Netlink {
    /// The device of this name, or of the default route, IPv4's first; `None` without one.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses, and when there is no device of this name.
    pub fn underlay(&mut self, device: Option<&str>) -> Result<Option<Underlay>> {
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
        self.with_addresses(link, default.as_ref()).map(Some)
    }

    /// The devices that `choose` takes. It is also told whether a device has a default route. That of the
    /// preferred one comes first.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses.
    pub fn underlays(&mut self, choose: impl Fn(&Link, bool) -> bool) -> Result<Vec<Underlay>> {
        let defaults: Vec<Route> = self.routes(None)?.into_iter().filter(is_default).collect();
        let mut found = Vec::new();
        for link in self.links()? {
            let default = defaults.iter().find(|route| route.link == link.index);
            if choose(&link, default.is_some()) {
                found.push(self.with_addresses(link, default)?);
            }
        }
        found.sort_by_key(|device| defaults.first().is_none_or(|route| route.link != device.link.index));
        Ok(found)
    }

    fn with_addresses(&mut self, link: Link, default: Option<&Route>) -> Result<Underlay> {
        let addresses = self.lasting_addresses(link.index)?;
        // What the kernel itself would send from.
        let source = default.filter(|route| route.link == link.index).and_then(|route| route.source);
        let source = source.filter(|source| addresses.contains(source));
        let ipv4 = source.into_iter().chain(addresses.iter().copied()).find_map(|address| match address {
            IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_link_local() => Some(ip),
            _ => None,
        });
        let ipv6 = addresses.iter().find_map(|address| match address {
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

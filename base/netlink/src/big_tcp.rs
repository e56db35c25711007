//! BIG TCP: the stack handles more than 64 KiB of a stream at once, and a device cuts it into segments.

use netlink_packet_route::link::LinkAttribute;

use crate::{Link, Netlink, Result};

/// The largest packets, in bytes. A size up to [`Self::USUAL`] leaves that family alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BigTcp {
    pub ipv4: u32,
    pub ipv6: u32,
}

impl BigTcp {
    pub const USUAL: u32 = 1 << 16;

    #[must_use]
    pub fn is_on(self) -> bool {
        self.ipv4.max(self.ipv6) > Self::USUAL
    }

    #[must_use]
    pub fn at_most(self, size: u32) -> Self {
        Self { ipv4: self.ipv4.min(size), ipv6: self.ipv6.min(size) }
    }
}

impl Netlink {
    /// Lets a link send and gather such packets, as far as it can.
    ///
    /// # Errors
    /// [`crate::Error::Request`]. Linux before 6.3 ignores the size for IPv4.
    pub fn set_big_tcp(&mut self, link: &Link, sizes: BigTcp) -> Result<()> {
        let BigTcp { ipv4, ipv6 } = sizes.at_most(link.tso_max_size);
        let families = [
            (ipv6, [LinkAttribute::GsoMaxSize(ipv6), LinkAttribute::GroMaxSize(ipv6)]),
            (ipv4, [LinkAttribute::GsoIpv4MaxSize(ipv4), LinkAttribute::GroIpv4MaxSize(ipv4)]),
        ];
        let mut attributes = families.into_iter().filter(|(size, _)| *size > BigTcp::USUAL).flat_map(|(_, both)| both);
        attributes.try_for_each(|attribute| self.set("turn on BIG TCP at link", link.index, attribute))
    }
}

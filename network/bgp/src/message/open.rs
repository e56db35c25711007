//! OPEN, with the capabilities that we know. Others are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use netgauze_bgp_pkt::BgpMessage;
use netgauze_bgp_pkt::capabilities::{
    BgpCapability, ExtendedNextHopEncoding, ExtendedNextHopEncodingCapability, FourOctetAsCapability,
    GracefulRestartAddressFamily, GracefulRestartCapability, MultiProtocolExtensionsCapability,
};
use netgauze_bgp_pkt::open::{BgpOpenMessage, BgpOpenMessageParameter};
use netgauze_iana::address_family::{AddressFamily, AddressType};
use netgauze_parse_utils::reader::SliceReader;
use netgauze_parse_utils::traits::ParseFrom;

use super::{AS_TRANS, Notification, address_type, afi_of, encode};
use crate::peer::Afi;

/// The codes of multiprotocol, extended next hop, graceful restart and four-byte AS numbers.
const KNOWN: [u8; 4] = [1, 5, 64, 65];

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Open {
    pub(crate) asn: u32,
    pub(crate) hold_secs: u16,
    pub(crate) id: Ipv4Addr,
    pub(crate) has_wide_asns: bool,
    pub(crate) families: BTreeSet<Afi>,
    /// Whether IPv4 routes may have an IPv6 next hop (RFC 8950).
    pub(crate) has_extended_next_hop: bool,
    pub(crate) restart: Option<Restart>,
}

/// Graceful restart (RFC 4724).
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Restart {
    pub(crate) has_restarted: bool,
    pub(crate) secs: u16,
    /// The families whose routes are to be kept, and whether they were forwarded meanwhile.
    pub(crate) families: BTreeMap<Afi, bool>,
}

impl Open {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let family = |afi: &Afi| MultiProtocolExtensionsCapability::new(address_type(*afi));
        let mut all: Vec<_> = self.families.iter().map(family).map(BgpCapability::MultiProtocolExtensions).collect();
        all.push(BgpCapability::RouteRefresh);
        all.extend(self.has_wide_asns.then(|| BgpCapability::FourOctetAs(FourOctetAsCapability::new(self.asn))));
        if self.has_extended_next_hop {
            all.push(BgpCapability::ExtendedNextHopEncoding(ExtendedNextHopEncodingCapability::new([ipv4_by_ipv6()])));
        }
        if let Some(Restart { has_restarted, secs, families }) = &self.restart {
            let kept: Vec<_> = families
                .iter()
                .map(|(afi, is_kept)| GracefulRestartAddressFamily::new(*is_kept, address_type(*afi)))
                .collect();
            // Without the bit of RFC 8538: with it, routers would keep the routes of a dead node after its hold time.
            all.push(BgpCapability::GracefulRestartCapability(GracefulRestartCapability::new(
                *has_restarted,
                false,
                *secs,
                kept,
            )));
        }
        let (asn, parameter) =
            (self.asn.try_into().unwrap_or(AS_TRANS), BgpOpenMessageParameter::new_capabilities(all));
        encode(&BgpMessage::Open(BgpOpenMessage::new(asn, self.hold_secs, self.id, [parameter])))
    }

    pub(super) fn decode(body: &[u8]) -> Result<Self, Notification> {
        let malformed = || Notification::new(2, 0);
        let (&[version, as_high, as_low, hold_high, hold_low, a, b, c, d, length], parameters) =
            body.split_first_chunk().ok_or_else(malformed)?;
        let mut open = Self {
            asn: u16::from_be_bytes([as_high, as_low]).into(),
            hold_secs: u16::from_be_bytes([hold_high, hold_low]),
            id: [a, b, c, d].into(),
            has_wide_asns: false,
            families: BTreeSet::new(),
            has_extended_next_hop: false,
            restart: None,
        };
        match () {
            () if version != 4 => return Err(Notification::new(2, 1).with_data(&[0, 4])),
            () if matches!(open.hold_secs, 1 | 2) => return Err(Notification::new(2, 6)),
            () if open.id.is_unspecified() => return Err(Notification::BAD_IDENTIFIER),
            () if usize::from(length) != parameters.len() => return Err(malformed()),
            () => {}
        }
        let mut names_families = false;
        for parameter in split(parameters).ok_or_else(malformed)? {
            let [2, _, capabilities @ ..] = parameter else { return Err(Notification::new(2, 4)) };
            // One by one, so that a capability which the library cannot read hides no other.
            for bytes in split(capabilities).ok_or_else(malformed)?.into_iter().filter(|it| KNOWN.contains(&it[0])) {
                names_families |= bytes[0] == 1;
                if let Ok(capability) = BgpCapability::parse(&mut SliceReader::new(bytes)) {
                    open.note(capability);
                }
            }
        }
        if !names_families {
            open.families.insert(Afi::Ipv4);
        }
        Ok(open)
    }

    fn note(&mut self, capability: BgpCapability) {
        match capability {
            BgpCapability::MultiProtocolExtensions(family) => self.families.extend(afi_of(family.address_type())),
            BgpCapability::FourOctetAs(wide) => (self.asn, self.has_wide_asns) = (wide.asn4(), true),
            BgpCapability::ExtendedNextHopEncoding(all) => {
                self.has_extended_next_hop |= all.encodings().contains(&ipv4_by_ipv6())
            }
            BgpCapability::GracefulRestartCapability(restart) => {
                let families = restart.address_families().iter();
                let families =
                    families.filter_map(|it| Some((afi_of(it.address_type())?, it.forwarding_state()))).collect();
                self.restart = Some(Restart { has_restarted: restart.restart(), secs: restart.time(), families });
            }
            _ => {}
        }
    }
}

fn ipv4_by_ipv6() -> ExtendedNextHopEncoding {
    ExtendedNextHopEncoding::new(AddressType::Ipv4Unicast, AddressFamily::IPv6)
}

/// Splits a list whose items begin with a type and a length of one byte each.
fn split(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut items = Vec::new();
    while !bytes.is_empty() {
        let (item, rest) = bytes.split_at_checked(2 + usize::from(*bytes.get(1)?))?;
        items.push(item);
        bytes = rest;
    }
    Some(items)
}

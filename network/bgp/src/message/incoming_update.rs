//! Reads UPDATE. A bad attribute withdraws the message's routes; only an error that hides which routes are meant ends the
//! session (RFC 7606).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use netgauze_bgp_pkt::path_attribute::{AsPath, MpReach, MpUnreach, PathAttribute, PathAttributeValue as Value};
use netgauze_bgp_pkt::wire::deserializer::BgpParsingContext;
use netgauze_parse_utils::reader::SliceReader;
use netgauze_parse_utils::traits::{ParseFrom, ParseFromWithOneInput};

use super::{AS_TRANS, Dialect, Notification};
use crate::peer::Afi;

const OPTIONAL: u8 = 0x80;
const EXTENDED_LENGTH: u8 = 0x10;
const MP_REACH: u8 = 14;
const MP_UNREACH: u8 = 15;
const AS4_PATH: u8 = 17;
const MALFORMED_LIST: Notification = Notification::new(3, 1);
/// A longer path is treated as withdrawn. That bounds the memory of a route.
const MAX_PATH: usize = 128;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Update {
    pub(crate) withdrawn: Vec<IpNet>,
    pub(crate) announced: Vec<(IpNet, Arc<Path>)>,
    /// The peer has sent all its routes of this family.
    pub(crate) end_of_rib: Option<Afi>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Path {
    pub(crate) next_hop: IpAddr,
    pub(crate) link_local: Option<Ipv6Addr>,
    pub(crate) as_path: Vec<u32>,
    pub(crate) local_preference: Option<u32>,
}

/// What the attributes say.
#[derive(Default)]
struct Found {
    is_bad: bool,
    has_origin: bool,
    as_path: Option<Vec<u32>>,
    wide_path: Vec<u32>,
    next_hop: Option<IpAddr>,
    local_preference: Option<u32>,
    reach: Option<(IpAddr, Option<Ipv6Addr>, Vec<IpNet>)>,
    unreach: Option<(Afi, Vec<IpNet>)>,
}

impl Update {
    pub(super) fn decode(body: &[u8], dialect: Dialect) -> Result<Self, Notification> {
        let (withdrawn, rest) = section(body)?;
        let (attributes, announced) = section(rest)?;
        let mut update = Self { withdrawn: prefixes(withdrawn)?, ..Self::default() };
        let mut found = Found::read(attributes, dialect)?;
        if withdrawn.is_empty() && announced.is_empty() && found.reach.is_none() {
            let empty = found.unreach.as_ref().filter(|(_, prefixes)| prefixes.is_empty());
            update.end_of_rib = empty.map(|(afi, _)| *afi).or(attributes.is_empty().then_some(Afi::Ipv4));
        }
        update.withdrawn.extend(found.unreach.take().into_iter().flat_map(|(_, prefixes)| prefixes));
        let reach = found.reach.take().map(|(hop, local, prefixes)| (Some(hop), local, prefixes));
        for (next_hop, link_local, prefixes) in reach.into_iter().chain([(found.next_hop, None, prefixes(announced)?)])
        {
            match found.path(next_hop, link_local) {
                Some(path) => update.announced.extend(prefixes.into_iter().map(|prefix| (prefix, Arc::clone(&path)))),
                None => update.withdrawn.extend(prefixes),
            }
        }
        Ok(update)
    }
}

impl Found {
    fn read(mut bytes: &[u8], dialect: Dialect) -> Result<Self, Notification> {
        let (mut found, mut seen, mut context) = (Self::default(), BTreeSet::new(), BgpParsingContext::default());
        context.set_asn4(dialect.has_wide_asns);
        while !bytes.is_empty() {
            // What follows might have named routes.
            let (attribute, rest) = first_attribute(bytes).ok_or(MALFORMED_LIST)?;
            bytes = rest;
            let (flags, code) = (attribute[0], attribute[1]);
            let has_routes = matches!(code, MP_REACH | MP_UNREACH);
            match code {
                _ if !seen.insert(code) => {
                    if has_routes {
                        return Err(MALFORMED_LIST);
                    } else {
                        continue;
                    }
                }
                // Only those of the same AS may send LOCAL_PREF, ORIGINATOR_ID and CLUSTER_LIST.
                5 | 9 | 10 if !dialect.is_internal => continue,
                1..=5 | 8..=10 | MP_REACH | MP_UNREACH | AS4_PATH | 32 => {}
                6 | 7 => continue,
                _ if flags & OPTIONAL == 0 => return Err(Notification::new(3, 2).with_data(attribute)),
                _ => continue,
            }
            let mut reader = SliceReader::new(attribute);
            match PathAttribute::parse(&mut reader, &mut context).ok().filter(|_| reader.is_empty()) {
                Some(attribute) => found.note(attribute.value()),
                None if has_routes => return Err(Notification::new(3, 9).with_data(attribute)),
                None => found.is_bad |= code != AS4_PATH,
            }
        }
        Ok(found)
    }

    fn note(&mut self, value: &Value) {
        match value {
            Value::Origin(_) => self.has_origin = true,
            Value::AsPath(AsPath::As2PathSegments(all)) => {
                self.as_path = Some(all.iter().flat_map(|it| it.as_numbers()).map(|asn| u32::from(*asn)).collect());
            }
            Value::AsPath(AsPath::As4PathSegments(all)) => {
                self.as_path = Some(all.iter().flat_map(|it| it.as_numbers()).copied().collect());
            }
            Value::As4Path(path) => {
                self.wide_path = path.segments().iter().flat_map(|it| it.as_numbers()).copied().collect()
            }
            Value::NextHop(hop) => self.next_hop = Some(hop.next_hop().into()),
            Value::LocalPreference(preference) => self.local_preference = Some(preference.metric()),
            Value::MpReach(MpReach::Ipv4Unicast { next_hop, next_hop_local, nlri }) => {
                self.reach = Some((*next_hop, *next_hop_local, nets(nlri.iter().map(|it| it.network().address()))));
            }
            Value::MpReach(MpReach::Ipv6Unicast { next_hop_global, next_hop_local, nlri }) => {
                let prefixes = nets(nlri.iter().map(|it| it.network().address()));
                self.reach = Some(((*next_hop_global).into(), *next_hop_local, prefixes));
            }
            Value::MpUnreach(MpUnreach::Ipv4Unicast { nlri }) => {
                self.unreach = Some((Afi::Ipv4, nets(nlri.iter().map(|it| it.network().address()))));
            }
            Value::MpUnreach(MpUnreach::Ipv6Unicast { nlri }) => {
                self.unreach = Some((Afi::Ipv6, nets(nlri.iter().map(|it| it.network().address()))));
            }
            _ => {}
        }
    }

    /// `None` if an attribute is bad or missing.
    fn path(&self, next_hop: Option<IpAddr>, link_local: Option<Ipv6Addr>) -> Option<Arc<Path>> {
        let is_sound =
            |path: &&Vec<u32>| self.has_origin && !self.is_bad && path.len() <= MAX_PATH && !path.contains(&0);
        let mut as_path = self.as_path.as_ref().filter(is_sound)?.clone();
        // AS4_PATH has the end of the path with its real numbers (RFC 6793).
        for (asn, wide) in as_path.iter_mut().rev().zip(self.wide_path.iter().rev()) {
            if *asn == u32::from(AS_TRANS) {
                *asn = *wide;
            }
        }
        Some(Arc::new(Path { next_hop: next_hop?, link_local, as_path, local_preference: self.local_preference }))
    }
}

/// Splits off a part that begins with its length.
fn section(bytes: &[u8]) -> Result<(&[u8], &[u8]), Notification> {
    let (length, rest) = bytes.split_first_chunk().ok_or(MALFORMED_LIST)?;
    rest.split_at_checked(u16::from_be_bytes(*length).into()).ok_or(MALFORMED_LIST)
}

fn first_attribute(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(match *bytes {
        [flags, _, high, low, ..] if flags & EXTENDED_LENGTH != 0 => 4 + usize::from(u16::from_be_bytes([high, low])),
        [flags, _, length, ..] if flags & EXTENDED_LENGTH == 0 => 3 + usize::from(length),
        _ => return None,
    })
}

fn prefixes(bytes: &[u8]) -> Result<Vec<IpNet>, Notification> {
    let (mut reader, mut found) = (SliceReader::new(bytes), Vec::new());
    while !reader.is_empty() {
        found.push(Ipv4Net::parse(&mut reader).map_err(|_| Notification::new(3, 10))?);
    }
    Ok(nets(found.into_iter()))
}

fn nets(all: impl Iterator<Item = impl Into<IpNet>>) -> Vec<IpNet> {
    all.map(|net| net.into().trunc()).collect()
}

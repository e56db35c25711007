//! Writes UPDATE, with as many prefixes in each as fit.

use std::net::IpAddr;

use ipnet::IpNet;
use netgauze_bgp_pkt::BgpMessage;
use netgauze_bgp_pkt::community::{Community, LargeCommunity};
use netgauze_bgp_pkt::nlri::{Ipv4Unicast, Ipv4UnicastAddress, Ipv6Unicast, Ipv6UnicastAddress};
use netgauze_bgp_pkt::path_attribute::{
    As2PathSegment, As4Path, As4PathSegment, AsPath, AsPathSegmentType::AsSequence, Communities, LargeCommunities,
    LocalPreference, MpReach, MpUnreach, NextHop, Origin, PathAttribute, PathAttributeValue as Value,
};
use netgauze_bgp_pkt::update::BgpUpdateMessage;
use netgauze_parse_utils::WritablePdu;
use serde::{Deserialize, Serialize};

use super::{AS_TRANS, Dialect, MAX_LENGTH, encode};
use crate::peer::Afi;

/// The header, two lengths, and MP_REACH_NLRI with its longest next hop.
const OVERHEAD: usize = 19 + 4 + 41;

/// What our routes carry beside their next hop.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Attributes {
    pub(crate) communities: Vec<u32>,
    pub(crate) large_communities: Vec<[u32; 3]>,
    pub(crate) local_preference: Option<u32>,
    /// The origin INCOMPLETE, instead of IGP.
    pub(crate) is_incomplete: bool,
}

/// Writes the routes of one family for one session.
pub(crate) struct Encoder {
    pub(crate) afi: Afi,
    pub(crate) dialect: Dialect,
    pub(crate) local_asn: u32,
}

impl Encoder {
    pub(crate) fn announce(&self, next_hop: IpAddr, attributes: &Attributes, prefixes: &[IpNet], out: &mut Vec<u8>) {
        let common = self.attributes(attributes);
        for chunk in prefixes.chunks(self.room(common.iter().map(WritablePdu::len).sum())) {
            let mut all = common.clone();
            let hop = match next_hop {
                IpAddr::V6(hop) => hop,
                IpAddr::V4(hop) => {
                    // In the order of the codes, after ORIGIN and AS_PATH.
                    all.insert(2, attribute(Value::NextHop(NextHop::new(hop))));
                    out.extend(update(Vec::new(), all, ipv4(chunk)));
                    continue;
                }
            };
            let next_hop_local = hop.is_unicast_link_local().then_some(hop);
            let reach = match self.afi {
                Afi::Ipv4 => MpReach::Ipv4Unicast { next_hop, next_hop_local, nlri: ipv4(chunk).into() },
                Afi::Ipv6 => MpReach::Ipv6Unicast { next_hop_global: hop, next_hop_local, nlri: ipv6(chunk).into() },
            };
            // RFC 7606 wants it first.
            all.insert(0, attribute(Value::MpReach(reach)));
            out.extend(update(Vec::new(), all, Vec::new()));
        }
    }

    pub(crate) fn withdraw(&self, prefixes: &[IpNet], out: &mut Vec<u8>) {
        prefixes.chunks(self.room(0)).for_each(|chunk| out.extend(self.withdrawal(chunk)));
    }

    pub(crate) fn end_of_rib(&self) -> Vec<u8> {
        self.withdrawal(&[])
    }

    fn withdrawal(&self, prefixes: &[IpNet]) -> Vec<u8> {
        match self.afi {
            Afi::Ipv4 => update(ipv4(prefixes), Vec::new(), Vec::new()),
            Afi::Ipv6 => {
                let unreach = MpUnreach::Ipv6Unicast { nlri: ipv6(prefixes).into() };
                update(Vec::new(), vec![attribute(Value::MpUnreach(unreach))], Vec::new())
            }
        }
    }

    /// How many prefixes fit beside attributes of this length.
    fn room(&self, attributes: usize) -> usize {
        (MAX_LENGTH - OVERHEAD - attributes) / if self.afi == Afi::Ipv4 { 5 } else { 17 }
    }

    fn attributes(&self, ours: &Attributes) -> Vec<PathAttribute> {
        let Dialect { has_wide_asns, is_internal } = self.dialect;
        let path = (!is_internal).then_some(self.local_asn);
        let wide = || Vec::from_iter(path.map(|asn| As4PathSegment::new(AsSequence, [asn])));
        let narrow = path.map(|asn| As2PathSegment::new(AsSequence, [asn.try_into().unwrap_or(AS_TRANS)]));
        let as_path = if has_wide_asns {
            AsPath::as4_path_segments(wide())
        } else {
            AsPath::as2_path_segments(Vec::from_iter(narrow))
        };
        let communities: Vec<_> = ours.communities.iter().copied().map(Community::new).collect();
        let large: Vec<_> = ours.large_communities.iter().map(|[a, b, c]| LargeCommunity::new(*a, *b, *c)).collect();
        let values = [
            Some(Value::Origin(if ours.is_incomplete { Origin::Incomplete } else { Origin::IGP })),
            Some(Value::AsPath(as_path)),
            is_internal.then(|| Value::LocalPreference(LocalPreference::new(ours.local_preference.unwrap_or(100)))),
            (!communities.is_empty()).then(|| Value::Communities(Communities::new(communities))),
            (!has_wide_asns && path.is_some_and(|asn| asn > 0xffff)).then(|| Value::As4Path(As4Path::new(wide()))),
            (!large.is_empty()).then(|| Value::LargeCommunities(LargeCommunities::new(large))),
        ];
        values.into_iter().flatten().map(attribute).collect()
    }
}

fn attribute(value: Value) -> PathAttribute {
    let (optional, transitive) = (value.can_be_optional() == Some(true), value.can_be_transitive() == Some(true));
    let with = |is_extended| PathAttribute::from(optional, transitive, false, is_extended, value.clone());
    let short = with(false).ok().filter(|short| short.len() <= 255);
    short.unwrap_or_else(|| with(true).expect("the flags are those of its type"))
}

fn update(
    withdrawn: Vec<Ipv4UnicastAddress>,
    attributes: Vec<PathAttribute>,
    announced: Vec<Ipv4UnicastAddress>,
) -> Vec<u8> {
    encode(&BgpMessage::Update(BgpUpdateMessage::new(withdrawn, attributes, announced)))
}

fn ipv4(prefixes: &[IpNet]) -> Vec<Ipv4UnicastAddress> {
    let unicast = |net: &IpNet| if let IpNet::V4(net) = net { Ipv4Unicast::from_net(*net).ok() } else { None };
    prefixes.iter().filter_map(unicast).map(Ipv4UnicastAddress::new_no_path_id).collect()
}

fn ipv6(prefixes: &[IpNet]) -> Vec<Ipv6UnicastAddress> {
    let unicast = |net: &IpNet| if let IpNet::V6(net) = net { Ipv6Unicast::from_net(*net).ok() } else { None };
    prefixes.iter().filter_map(unicast).map(|net| Ipv6UnicastAddress::new(None, net)).collect()
}

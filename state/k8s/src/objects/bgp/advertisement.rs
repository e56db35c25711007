//! Parses the entries of CiliumBGPAdvertisements.

use model::bgp::{AddressType, Advertised, Advertisement, Attributes, ServiceAdvertisement};

use super::{device_name, limited, selector};
use crate::strict::{Fields, PathValue};
use crate::{Refused, Remark};

/// IANA's registry, with Cilium's names.
const WELL_KNOWN: [(&str, u32); 14] = [
    ("internet", 0),
    ("planned-shut", 0xffff_0000),
    ("accept-own", 0xffff_0001),
    ("route-filter-translated-v4", 0xffff_0002),
    ("route-filter-v4", 0xffff_0003),
    ("route-filter-translated-v6", 0xffff_0004),
    ("route-filter-v6", 0xffff_0005),
    ("llgr-stale", 0xffff_0006),
    ("no-llgr", 0xffff_0007),
    ("blackhole", 0xffff_029a),
    ("no-export", 0xffff_ff01),
    ("no-advertise", 0xffff_ff02),
    ("no-export-subconfed", 0xffff_ff03),
    ("no-peer", 0xffff_ff04),
];

/// `None` for an entry that selects nothing.
pub(super) fn parse(at: &PathValue<'_>, remarks: &mut Vec<Remark>) -> Result<Option<Advertisement>, Refused> {
    at.object(|fields| {
        let kind = fields.require("advertisementType")?;
        let selector =
            |fields: &mut Fields<'_>| fields.take("selector").map(|at| selector::plain(Some(at))).transpose();
        let what = match kind.text()? {
            "PodCIDR" => Some(Advertised::PodCidr),
            "CiliumPodIPPool" => selector(fields)?.map(Advertised::Pools),
            "Service" => {
                let (addresses, aggregation) = fields.require("service")?.object(service)?;
                selector(fields)?
                    .map(|services| Advertised::Services(ServiceAdvertisement { services, addresses, aggregation }))
            }
            "Interface" => {
                let name = fields.require("interface")?.object(|interface| interface.require("name"))?;
                Some(Advertised::Interface(device_name(&name, name.text()?)?))
            }
            other => {
                return kind.refuse(format!("{other:?} is none of PodCIDR, CiliumPodIPPool, Service and Interface"));
            }
        };
        if what.is_none() {
            let rule = "it has no selector, and advertises nothing: `selector: {}` selects all".to_owned();
            remarks.push(Remark { path: at.path.clone(), rule, degrades: false });
        }
        let attributes = fields.object("attributes", attributes)?.unwrap_or_default();
        Ok(what.map(|what| Advertisement { what, attributes }))
    })
}

fn service(fields: &mut Fields<'_>) -> Result<(Vec<AddressType>, [Option<u8>; 2]), Refused> {
    let addresses = limited(fields, "addresses", 16, |at| match at.text()? {
        "LoadBalancerIP" => Ok(AddressType::LoadBalancer),
        "ClusterIP" => Ok(AddressType::Cluster),
        "ExternalIP" => Ok(AddressType::External),
        other => at.refuse(format!("{other:?} is none of LoadBalancerIP, ClusterIP and ExternalIP")),
    })?;
    let lengths = [fields.number("aggregationLengthIPv4", 0..=31)?, fields.number("aggregationLengthIPv6", 0..=127)?];
    if addresses.is_empty() { fields.refuse("addresses needs at least one entry") } else { Ok((addresses, lengths)) }
}

fn attributes(fields: &mut Fields<'_>) -> Result<Attributes, Refused> {
    let mut attributes =
        Attributes { local_preference: fields.number("localPreference", 0..=u32::MAX)?, ..Attributes::default() };
    fields.object("communities", |lists| {
        attributes.communities.extend(limited(lists, "standard", Attributes::MAX_COMMUNITIES, standard)?);
        attributes.communities.extend(limited(lists, "wellKnown", Attributes::MAX_COMMUNITIES, well_known)?);
        attributes.large_communities.extend(limited(lists, "large", Attributes::MAX_COMMUNITIES, large)?);
        Ok(())
    })?;
    Ok(attributes)
}

fn standard(at: &PathValue<'_>) -> Result<u32, Refused> {
    let text = at.text()?;
    let halves = |(high, low): (&str, &str)| {
        Some(u32::from(high.parse::<u16>().ok()?) << 16 | u32::from(low.parse::<u16>().ok()?))
    };
    let value = text.split_once(':').map_or_else(|| text.parse().ok(), halves);
    value.map_or_else(
        || at.refuse(format!("{text:?} is not a community such as 65000:100; each half is at most 65535")),
        Ok,
    )
}

fn well_known(at: &PathValue<'_>) -> Result<u32, Refused> {
    let text = at.text()?;
    match WELL_KNOWN.iter().find(|(name, _)| *name == text) {
        Some((_, value)) => Ok(*value),
        None => at.refuse(format!("{text:?} is none of {}", WELL_KNOWN.map(|(name, _)| name).join(", "))),
    }
}

fn large(at: &PathValue<'_>) -> Result<[u32; 3], Refused> {
    let parts: Option<Vec<u32>> = at.text()?.splitn(4, ':').map(|part| part.parse().ok()).collect();
    parts
        .and_then(|parts| parts.try_into().ok())
        .map_or_else(|| at.refuse("not a large community such as 65000:1:100"), Ok)
}

//! Parses the elements of `icmps`.

use model::{PortRule, Ports, Protocol};

use super::ports::MAX_PORTS;
use crate::Refused;
use crate::spelling::most_similar;
use crate::strict::PathValue;

/// The names that policies use for types of ICMP.
const IPV4: [(&str, u8); 14] = [
    ("EchoReply", 0),
    ("DestinationUnreachable", 3),
    ("Redirect", 5),
    ("Echo", 8),
    ("EchoRequest", 8),
    ("RouterAdvertisement", 9),
    ("RouterSelection", 10),
    ("TimeExceeded", 11),
    ("ParameterProblem", 12),
    ("Timestamp", 13),
    ("TimestampReply", 14),
    ("Photuris", 40),
    ("ExtendedEchoRequest", 42),
    ("ExtendedEchoReply", 43),
];

const IPV6: [(&str, u8); 27] = [
    ("DestinationUnreachable", 1),
    ("PacketTooBig", 2),
    ("TimeExceeded", 3),
    ("ParameterProblem", 4),
    ("EchoRequest", 128),
    ("EchoReply", 129),
    ("MulticastListenerQuery", 130),
    ("MulticastListenerReport", 131),
    ("MulticastListenerDone", 132),
    ("RouterSolicitation", 133),
    ("RouterAdvertisement", 134),
    ("NeighborSolicitation", 135),
    ("NeighborAdvertisement", 136),
    ("RedirectMessage", 137),
    ("RouterRenumbering", 138),
    ("ICMPNodeInformationQuery", 139),
    ("ICMPNodeInformationResponse", 140),
    ("InverseNeighborDiscoverySolicitation", 141),
    ("InverseNeighborDiscoveryAdvertisement", 142),
    ("HomeAgentAddressDiscoveryRequest", 144),
    ("HomeAgentAddressDiscoveryReply", 145),
    ("MobilePrefixSolicitation", 146),
    ("MobilePrefixAdvertisement", 147),
    ("DuplicateAddressRequestCodeSuffix", 157),
    ("DuplicateAddressConfirmationCodeSuffix", 158),
    ("ExtendedEchoRequest", 160),
    ("ExtendedEchoReply", 161),
];

pub(super) fn list(at: &PathValue<'_>) -> Result<Vec<PortRule>, Refused> {
    let mut fields = at.fields()?;
    let types = fields.list("fields", field)?;
    fields.finish()?;
    if types.len() > MAX_PORTS {
        return at.refuse(format!("{} types, more than {MAX_PORTS}: split the element", types.len()));
    }
    Ok(types)
}

fn field(at: &PathValue<'_>) -> Result<PortRule, Refused> {
    let mut fields = at.fields()?;
    let (family, kind) = (fields.take("family"), fields.take("type"));
    fields.finish()?;
    let (proto, names) = match family.as_ref().map(PathValue::text).transpose()? {
        None | Some("IPv4" | "") => (Protocol::Icmp, &IPV4[..]),
        Some("IPv6") => (Protocol::Icmpv6, &IPV6[..]),
        Some(other) => return at.refuse(format!("family {other:?} is neither IPv4 nor IPv6")),
    };
    let Some(kind) = kind else { return at.refuse("type is required") };
    let text = kind.value.as_str().map_or_else(|| kind.value.to_string(), str::to_owned);
    let named = names.iter().find(|(name, _)| *name == text).map(|(_, number)| *number);
    let Some(number) = named.or_else(|| text.parse().ok()) else {
        let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
        let like = most_similar(&text, &names).unwrap_or("EchoRequest");
        return kind
            .refuse(format!("{text:?} is no type of {proto}: write a number up to 255, or a name such as {like}"));
    };
    Ok(PortRule { proto, ports: Ports::Range(number.into(), number.into()), requests: None })
}

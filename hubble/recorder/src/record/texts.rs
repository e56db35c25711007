//! Numbers as the texts that Hubble's summaries and metrics have.

use hubble_flows::pb::Icmp;

/// An ICMP type, its name, and the names of its codes.
type IcmpNames = (u32, &'static str, &'static str);

const ICMPV4: [IcmpNames; 15] = [
    (0, "EchoReply", ""),
    (
        3,
        "DestinationUnreachable",
        "Net Host Protocol Port FragmentationNeeded SourceRoutingFailed NetUnknown HostUnknown SourceIsolated \
         NetAdminProhibited HostAdminProhibited NetTOS HostTOS CommAdminProhibited HostPrecedence PrecedenceCutoff",
    ),
    (4, "SourceQuench", ""),
    (5, "Redirect", "Net Host TOS+Net TOS+Host"),
    (8, "EchoRequest", ""),
    (9, "RouterAdvertisement", ""),
    (10, "RouterSolicitation", ""),
    (11, "TimeExceeded", "TTLExceeded FragmentReassemblyTimeExceeded"),
    (12, "ParameterProblem", "PointerIndicatesError MissingOption BadLength"),
    (13, "TimestampRequest", ""),
    (14, "TimestampReply", ""),
    (15, "InfoRequest", ""),
    (16, "InfoReply", ""),
    (17, "AddressMaskRequest", ""),
    (18, "AddressMaskReply", ""),
];
const ICMPV6: [IcmpNames; 11] = [
    (
        1,
        "DestinationUnreachable",
        "NoRouteToDst AdminProhibited BeyondScopeOfSrc AddressUnreachable PortUnreachable SrcAddressFailedPolicy \
         RejectRouteToDst",
    ),
    (2, "PacketTooBig", ""),
    (3, "TimeExceeded", "HopLimitExceeded FragmentReassemblyTimeExceeded"),
    (4, "ParameterProblem", "ErroneousHeaderField UnrecognizedNextHeader UnrecognizedIPv6Option"),
    (128, "EchoRequest", ""),
    (129, "EchoReply", ""),
    (133, "RouterSolicitation", ""),
    (134, "RouterAdvertisement", ""),
    (135, "NeighborSolicitation", ""),
    (136, "NeighborAdvertisement", ""),
    (137, "Redirect", ""),
];
const RCODES: [&str; 11] = [
    "No Error",
    "Format Error",
    "Server Failure",
    "Non-Existent Domain",
    "Not Implemented",
    "Query Refused",
    "Name Exists when it should not",
    "RR Set Exists when it should not",
    "RR Set that should exist does not",
    "Not Authorized",
    "Name not contained in zone",
];

pub(crate) fn icmp_name(is_ipv6: bool, Icmp { r#type, code }: Icmp) -> String {
    let types = if is_ipv6 { &ICMPV6[..] } else { &ICMPV4[..] };
    let Some((_, name, codes)) = types.iter().find(|(number, ..)| *number == r#type) else {
        return format!("{}({code})", r#type);
    };
    match codes.split_whitespace().nth(code as usize) {
        Some(code) => format!("{name}({code})"),
        None if code == 0 => (*name).to_owned(),
        None => format!("{name}(Code: {code})"),
    }
}

pub(crate) fn rcode_name(code: u32) -> &'static str {
    RCODES.get(code as usize).unwrap_or(&"Unknown")
}

pub(super) fn mac(bytes: [u8; 6]) -> String {
    hexadecimal(&bytes, ':', |_| true)
}

/// A UUID of version 8, whose bits are its maker's own (RFC 9562).
pub(super) fn uuid(run: u64, number: u64) -> String {
    let mut bytes = (u128::from(run) << 64 | u128::from(number)).to_be_bytes();
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x80, bytes[8] & 0x3f | 0x80);
    hexadecimal(&bytes, '-', |at| [4, 6, 8, 10].contains(&at))
}

/// Every flow has three such texts, for which `format!` is slow.
fn hexadecimal(bytes: &[u8], separator: char, is_separated: fn(usize) -> bool) -> String {
    let mut text = String::with_capacity(3 * bytes.len());
    for (at, byte) in bytes.iter().enumerate() {
        if at > 0 && is_separated(at) {
            text.push(separator);
        }
        text.extend([byte >> 4, byte & 0xf].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
    }
    text
}

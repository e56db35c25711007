//! The DNS messages of the tests. Client and server know the same three names, so neither has to parse a name.

use std::net::{IpAddr, Ipv4Addr};

/// The names of the two external addresses, which DNS rules allow, and a name that they do not.
pub(super) const EXTERNAL: &str = "one.allowed.test";
pub(super) const OTHER_EXTERNAL: &str = "other.allowed.test";
pub(super) const FORBIDDEN: &str = "one.forbidden.test";
pub(super) const ALLOWED: &str = "*.allowed.test";

/// The address of a name that has no other. It is reserved for documentation (RFC 5737), and never contacted.
const NOWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
/// Length of a message's header in bytes.
const HEADER: usize = 12;

/// The address of a name, where `external` are the two external addresses, or none.
pub(super) fn address(name: &str, external: &[IpAddr]) -> IpAddr {
    let index = [EXTERNAL, OTHER_EXTERNAL].iter().position(|known| *known == name);
    index.and_then(|index| external.get(index).copied()).unwrap_or(NOWHERE)
}

/// A query for the record of a name that has this address (RFC 1035, 4.1).
pub(super) fn query(id: [u8; 2], name: &str, ip: IpAddr) -> Vec<u8> {
    let mut message = vec![id[0], id[1], 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        message.push(label.len() as u8);
        message.extend(label.bytes());
    }
    message.extend([0, 0, record_type(ip), 0, 1]);
    message
}

/// The answer to a query of [`query`]; `None` for any other message.
pub(super) fn answer(message: &[u8], external: &[IpAddr]) -> Option<Vec<u8>> {
    let id = *message.first_chunk()?;
    let mut zone = [EXTERNAL, OTHER_EXTERNAL, FORBIDDEN].into_iter().map(|name| (name, address(name, external)));
    let (_, ip) = zone.find(|(name, ip)| query(id, name, *ip) == message)?;
    let octets = match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let mut answer = message.to_vec();
    // A response with one record: the name of the question, class IN, 30 s to live.
    (answer[2], answer[3], answer[7]) = (0x81, 0x80, 1);
    answer.extend([0xc0, HEADER as u8, 0, record_type(ip), 0, 1, 0, 0, 0, 30, 0, octets.len() as u8]);
    answer.extend(octets);
    Some(answer)
}

/// Whether a message is a response with an error code, as the DNS proxy sends for a forbidden name.
pub(super) fn is_refusal(message: &[u8]) -> bool {
    message.len() >= HEADER && message[2] & 0x80 != 0 && message[3] & 0x0f != 0
}

fn record_type(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 1 } else { 28 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_whole_queries_are_answered() {
        let external = ["198.19.0.2".parse().unwrap(), "2001:2::3".parse().unwrap()];
        for (name, end) in
            [(EXTERNAL, &[4, 198, 19, 0, 2][..]), (OTHER_EXTERNAL, &[0, 0, 3]), (FORBIDDEN, &[192, 0, 2, 1])]
        {
            let query = query([7, 9], name, address(name, &external));
            let answered = answer(&query, &external).unwrap();
            assert!(answered.starts_with(&[7, 9, 0x81]) && answered.ends_with(end) && !is_refusal(&answered), "{name}");
            assert_eq!(answer(&answered, &external), None, "two servers must not answer each other");
            for length in 0..query.len() {
                assert!(answer(&query[..length], &external).is_none() && !is_refusal(&query[..length]));
            }
        }
    }
}

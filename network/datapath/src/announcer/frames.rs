//! The Ethernet frames of ARP (RFC 826, 5227) and of neighbour discovery (RFC 4861).

use std::net::{IpAddr, Ipv6Addr};

pub(super) const ARP: [u8; 2] = [0x08, 0x06];
pub(super) const IPV6: [u8; 2] = [0x86, 0xdd];
/// For Ethernet and IPv4.
const ARP_REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
const ARP_REPLY: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 2];
/// ICMPv6 with a hop limit that no router has lowered.
const FROM_LINK: [u8; 2] = [58, 255];
const SOLICITED: u8 = 0x40;
const OVERRIDE: u8 = 0x20;

type Mac = [u8; 6];

/// Tells everybody where an address is.
pub(super) fn announcement(mac: Mac, ip: IpAddr) -> Vec<u8> {
    let all_nodes = ([0x33, 0x33, 0, 0, 0, 1], Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).octets());
    match ip {
        IpAddr::V4(ip) => {
            [&[0xff; 6][..], &mac, &ARP, &ARP_REQUEST, &mac, &ip.octets(), &[0; 6], &ip.octets()].concat()
        }
        IpAddr::V6(ip) => advertisement(mac, ip.octets(), all_nodes, OVERRIDE),
    }
}

/// The answer to a frame that asks for one of our addresses.
pub(super) fn answer(frame: &[u8], mac: Mac, is_ours: impl Fn(IpAddr) -> bool) -> Option<Vec<u8>> {
    match field(frame, 12)? {
        ARP if field(frame, 14)? == ARP_REQUEST => {
            let (asker, asker_ip, ip): (Mac, [u8; 4], [u8; 4]) =
                (field(frame, 22)?, field(frame, 28)?, field(frame, 38)?);
            // Another node's announcement is no question.
            (asker_ip != ip && is_ours(ip.into()))
                .then(|| [&asker[..], &mac, &ARP, &ARP_REPLY, &mac, &ip, &asker, &asker_ip].concat())
        }
        IPV6 if field(frame, 20)? == FROM_LINK && field(frame, 54)? == [135, 0] => {
            let (asker, ip): ((Mac, [u8; 16]), [u8; 16]) = ((field(frame, 6)?, field(frame, 22)?), field(frame, 62)?);
            // Who has no address yet checks whether this one is free.
            is_ours(ip.into()).then(|| match asker.1 == [0; 16] {
                true => announcement(mac, ip.into()),
                false => advertisement(mac, ip, asker, SOLICITED | OVERRIDE),
            })
        }
        _ => None,
    }
}

fn field<const N: usize>(frame: &[u8], at: usize) -> Option<[u8; N]> {
    frame.get(at..)?.first_chunk().copied()
}

fn advertisement(mac: Mac, ip: [u8; 16], (to_mac, to): (Mac, [u8; 16]), flags: u8) -> Vec<u8> {
    let mut message = [&[136, 0, 0, 0, flags, 0, 0, 0][..], &ip, &[2, 1], &mac].concat();
    let len = (message.len() as u16).to_be_bytes();
    let covered = [&ip[..], &to, &len, &[0, 58], &message].concat();
    let sum: u32 = covered.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word))).sum();
    // The one's complement sum of words that are not all 0.
    message[2..4].copy_from_slice(&(!(((sum - 1) % 0xffff + 1) as u16)).to_be_bytes());
    [&to_mac[..], &mac, &IPV6, &[0x60, 0, 0, 0], &len, &FROM_LINK, &ip, &to, &message].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn only_whole_questions_for_our_addresses_are_answered(ip: IpAddr, mac: Mac, len in 0..42usize) {
            let mut frame = announcement(mac, ip);
            prop_assert_eq!(answer(&frame, mac, |_| true), None);
            if ip.is_ipv4() { frame[28] ^= 1 } else { frame[54] = 135 }
            prop_assert!(answer(&frame, mac, |asked| asked == ip).is_some());
            prop_assert_eq!(answer(&frame, mac, |asked| asked != ip), None);
            prop_assert_eq!(answer(&frame[..len], mac, |_| true), None);
        }
    }
}

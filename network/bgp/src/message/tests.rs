use std::net::IpAddr;

use ipnet::IpNet;
use proptest::prelude::*;

use super::*;

pub(crate) const EXTERNAL: Dialect = Dialect { has_wide_asns: true, is_internal: false };
const ORIGIN: &[u8] = &[0x40, 1, 1, 0];
const PATH: &[u8] = &[0x40, 2, 6, 2, 1, 0, 0, 0xfd, 0xe8];
const NEXT_HOP: &[u8] = &[0x40, 3, 4, 10, 0, 0, 1];

pub(crate) fn framed(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[0xff; 16][..], &((HEADER + body.len()) as u16).to_be_bytes(), &[kind], body].concat()
}

pub(crate) fn decode_all(mut bytes: &[u8], dialect: Dialect) -> Vec<Message> {
    let mut messages = Vec::new();
    while !bytes.is_empty() {
        let (message, length) = decode(bytes, dialect).unwrap().unwrap();
        messages.push(message);
        bytes = &bytes[length..];
    }
    messages
}

/// An UPDATE for 10.1.0.0/16.
fn update(attributes: &[&[u8]]) -> Vec<u8> {
    let attributes = attributes.concat();
    framed(2, &[&[0, 0][..], &(attributes.len() as u16).to_be_bytes(), &attributes, &[16, 10, 1]].concat())
}

fn outcome(bytes: &[u8]) -> String {
    match decode(bytes, EXTERNAL) {
        Ok(Some((Message::Update(update), _))) => {
            if update.announced.is_empty() { "withdrawn" } else { "taken" }.to_owned()
        }
        Ok(other) => format!("{other:?}"),
        Err(error) => format!("{}/{}", error.code, error.subcode),
    }
}

#[test]
fn an_error_costs_what_rfc_7606_says() {
    let with = |more: &[u8]| update(&[ORIGIN, PATH, NEXT_HOP, more]);
    let unreach: &[u8] = &[0x80, 15, 3, 0, 2, 1];
    for (what, bytes, expected) in [
        ("nothing wrong", with(&[]), "taken"),
        ("an unknown optional attribute", with(&[0xc0, 99, 1, 0]), "taken"),
        ("a bad AGGREGATOR", with(&[0xc0, 7, 1, 0]), "taken"),
        ("a bad LOCAL_PREF from another AS", with(&[0x40, 5, 1, 0]), "taken"),
        ("a second ORIGIN", with(&[0x40, 1, 1, 9]), "taken"),
        ("bad COMMUNITIES", with(&[0xc0, 8, 3, 0, 0, 0]), "withdrawn"),
        ("a bad ORIGIN", update(&[&[0x40, 1, 1, 9], PATH, NEXT_HOP]), "withdrawn"),
        ("wrong flags", update(&[&[0x80, 1, 1, 0], PATH, NEXT_HOP]), "withdrawn"),
        ("a short AS_PATH", update(&[ORIGIN, &[0x40, 2, 3, 2, 1, 0], NEXT_HOP]), "withdrawn"),
        ("no NEXT_HOP", update(&[ORIGIN, PATH]), "withdrawn"),
        ("an unknown well-known attribute", with(&[0x40, 99, 0]), "3/2"),
        ("an attribute past the end", with(&[0xc0, 99, 9]), "3/1"),
        ("a bad MP_REACH_NLRI", with(&[0x80, 14, 4, 0, 2, 1, 16]), "3/9"),
        ("MP_UNREACH_NLRI twice", with(&[unreach, unreach].concat()), "3/1"),
        ("a prefix of 33 bits", framed(2, &[0, 6, 33, 1, 1, 1, 1, 1, 0, 0]), "3/10"),
        ("a bad marker", [&[0; 16][..], &[0, 19, 4]].concat(), "1/1"),
        ("a long KEEPALIVE", framed(4, &[0]), "1/2"),
        ("a message past the limit, before it has arrived", framed(2, &[0; 5000])[..HEADER].to_vec(), "1/2"),
        ("an unknown type", framed(9, &[]), "1/3"),
        ("version 3", framed(1, &[3, 0, 1, 0, 90, 1, 1, 1, 1, 0]), "2/1"),
        ("a hold time of 2", framed(1, &[4, 0, 1, 0, 2, 1, 1, 1, 1, 0]), "2/6"),
        ("an unknown parameter", framed(1, &[4, 0, 1, 0, 90, 1, 1, 1, 1, 2, 1, 0]), "2/4"),
    ] {
        assert_eq!(outcome(&bytes), expected, "{what}");
    }
}

/// metallb/metallb#225: a router with two-byte numbers got four.
#[test]
fn a_router_with_narrow_numbers_gets_them() {
    let narrow = Dialect { has_wide_asns: false, is_internal: false };
    let encode = |local_asn| {
        let (mut bytes, prefix) = (Vec::new(), "10.1.0.0/16".parse().unwrap());
        Encoder { afi: Afi::Ipv4, dialect: narrow, local_asn }.announce(
            [10, 0, 0, 1].into(),
            &Attributes::default(),
            &[prefix],
            &mut bytes,
        );
        bytes
    };
    assert_eq!(encode(65000), update(&[ORIGIN, &[0x40, 2, 4, 2, 1, 0xfd, 0xe8], NEXT_HOP]));
    assert_eq!(
        encode(0x1_0000),
        update(&[ORIGIN, &[0x40, 2, 4, 2, 1, 0x5b, 0xa0], NEXT_HOP, &[0xc0, 17, 6, 2, 1, 0, 1, 0, 0]])
    );
}

fn routes(is_ipv6: bool, hop: IpAddr, count: u32, communities: u32) -> (Vec<IpNet>, Vec<u8>) {
    let ip = |n: u32| {
        if is_ipv6 {
            IpAddr::from((0xfd00 << 112 | u128::from(n)).to_be_bytes())
        } else {
            (10 << 24 | n).to_be_bytes().into()
        }
    };
    let prefixes: Vec<IpNet> = (0..count).map(|n| ip(n).into()).collect();
    let attributes = Attributes {
        communities: (0..communities).collect(),
        large_communities: (0..communities).map(|n| [n; 3]).collect(),
        ..Attributes::default()
    };
    let (encoder, mut bytes) =
        (Encoder { afi: Afi::of(ip(0)), dialect: EXTERNAL, local_asn: 4_200_000_000 }, Vec::new());
    encoder.announce(hop, &attributes, &prefixes, &mut bytes);
    encoder.withdraw(&prefixes, &mut bytes);
    (prefixes, bytes)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(41), ..ProptestConfig::default() })]

    #[test]
    fn routes_come_back_whole_in_messages_within_the_limit(kind in 0..4usize, count in 1..1000u32, communities in 0..=128u32) {
        let (is_ipv6, hop) = [(false, "10.0.0.2"), (false, "fe80::2"), (true, "fe80::2"), (true, "fd00::2")][kind];
        let (prefixes, bytes) = routes(is_ipv6, hop.parse().unwrap(), count, communities);
        let (mut announced, mut withdrawn) = (Vec::new(), Vec::new());
        for message in decode_all(&bytes, EXTERNAL) {
            let Message::Update(update) = message else { panic!("{message:?}") };
            prop_assert!(update.announced.iter().all(|(_, path)| path.next_hop.to_string() == hop && path.as_path == [4_200_000_000]));
            announced.extend(update.announced.into_iter().map(|(prefix, _)| prefix));
            withdrawn.extend(update.withdrawn);
        }
        prop_assert_eq!((&announced, &withdrawn), (&prefixes, &prefixes));
    }

    #[test]
    fn damaged_messages_are_read_or_refused(damages in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 64)) {
        let restart = Some(Restart { has_restarted: true, secs: 9, families: [(Afi::Ipv4, true)].into() });
        let (id, families) = ([1; 4].into(), Afi::ALL.into());
        let open = Open { asn: 1 << 20, hold_secs: 9, id, has_wide_asns: true, families, has_extended_next_hop: true, restart };
        prop_assert_eq!(decode_all(&open.encode(), EXTERNAL), [Message::Open(open.clone())]);
        let updates = [false, true].map(|is_ipv6| routes(is_ipv6, "fe80::2".parse().unwrap(), 2, 1).1);
        for (whole, damages) in updates.iter().chain([&open.encode()]).flat_map(|whole| damages.chunks(2).map(move |it| (whole, it))) {
            let mut bytes = whole.clone();
            damages.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes[16..]) = *byte);
            match decode(&bytes, EXTERNAL) {
                Ok(found) => prop_assert!(found.is_none_or(|(_, length)| (HEADER..=bytes.len()).contains(&length))),
                Err(error) => prop_assert!((1..=3).contains(&error.code) && error.encode().len() <= MAX_LENGTH),
            }
        }
    }
}

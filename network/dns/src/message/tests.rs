//! The messages here are written byte by byte, without the library that reads them.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const OPT: &[u8] = b"\0\0\x29\x10\0\0\0\0\0\0\0";

fn name(text: &str) -> Vec<u8> {
    let label = |label: &str| [&[label.len() as u8], label.replace('/', ".").as_bytes()].concat();
    text.split_terminator('.').flat_map(label).chain([0]).collect()
}

/// A slash stands for a dot within a label.
pub(crate) fn query(id: u16, text: &str) -> Vec<u8> {
    [&id.to_be_bytes()[..], b"\x01\0\0\x01\0\0\0\0\0\0", &name(text), b"\0\x01\0\x01"].concat()
}

/// Records are owner, time to live, and an address or the target of an alias.
fn answer(text: &str, records: &[(&str, u32, &str)]) -> Vec<u8> {
    let mut bytes = query(7, text);
    (bytes[2], bytes[7]) = (0x81, records.len() as u8);
    for (owner, ttl, data) in records {
        let (kind, data) = match data.parse() {
            Ok(IpAddr::V4(address)) => (1, address.octets().to_vec()),
            Ok(IpAddr::V6(address)) => (28, address.octets().to_vec()),
            Err(_) => (5, name(data)),
        };
        // Servers point to the question.
        bytes.extend(if *owner == text { vec![0xc0, 12] } else { name(owner) });
        bytes.extend([&[0, kind, 0, 1], &ttl.to_be_bytes()[..], &[0, data.len() as u8], &data].concat());
    }
    bytes
}

fn found(bytes: &[u8]) -> String {
    addresses(bytes).iter().map(|it| format!("{} {}", it.address, it.ttl_secs)).collect::<Vec<_>>().join(", ")
}

#[test]
fn names_are_lower_case_and_cannot_pose_as_others() {
    let read = |text| Head::read(&query(7, text)).unwrap().name.unwrap();
    assert_eq!(read("WwW.Example.COM"), "www.example.com.");
    assert_eq!(read(""), ".");
    assert_eq!(read("_sip._tcp.a"), "_sip._tcp.a.");
    assert_eq!(read("www/example.com"), "www\\046example.com.");
    assert_eq!(read("a\n.b"), "a\\010.b.");
}

#[test]
fn only_a_standard_query_with_one_question_has_a_name() {
    let good = query(7, "a.example");
    let changed = |at: usize, byte| {
        let mut bytes = [&good[..], &good[12..]].concat();
        bytes[at] = byte;
        Head::read(&bytes).unwrap().name
    };
    assert_eq!(changed(5, 1).as_deref(), Some("a.example."));
    assert_eq!(changed(5, 0), None, "no question");
    assert_eq!(changed(5, 2), None, "a second question");
    assert_eq!(changed(2, 5 << 3), None, "an update");
    assert_eq!(changed(12, 0xc0), None, "a pointer forwards");
    assert_eq!(Head::read(&good[..good.len() - 1]).unwrap().name, None);
    assert_eq!(Head::read(&good[..11]), None);
}

#[test]
fn addresses_are_those_at_the_end_of_the_aliases() {
    let check = |records: &[_], expected| assert_eq!(found(&answer("a.x", records)), expected, "{records:?}");
    check(&[("a.x", 5, "192.0.2.1"), ("A.X", 9, "2001:db8::1")], "192.0.2.1 5, 2001:db8::1 9");
    check(&[("c.x", 300, "192.0.2.1"), ("b.x", 20, "c.x"), ("a.x", 60, "b.x")], "192.0.2.1 20");
    check(&[("a.x", 5, "192.0.2.1"), ("other.x", 5, "192.0.2.2")], "192.0.2.1 5");
    check(&[("a.x", 5, "b.x"), ("b.x", 5, "a.x")], "");
    check(&[("a.x", 5, "::ffff:192.0.2.1")], "192.0.2.1 5");
    check(&[("a.x", 1 << 31, "192.0.2.1")], "192.0.2.1 0");
}

#[test]
fn a_damaged_answer_gives_what_comes_before_the_damage_and_an_error_nothing() {
    let mut bytes = answer("a.x", &[("a.x", 5, "192.0.2.1"), ("a.x", 5, "192.0.2.2")]);
    assert_eq!(found(&bytes[..bytes.len() - 1]), "192.0.2.1 5");
    bytes[3] = 3;
    assert_eq!(found(&bytes), "");
}

#[test]
fn a_rejection_repeats_the_question_and_keeps_edns() {
    let mut asked = query(0x1234, "A.x");
    let expected =
        |code, additional| [&[0x12, 0x34, 0x81, code, 0, 1, 0, 0, 0, 0, 0, additional], &asked[12..]].concat();
    assert_eq!(rejection(&asked, RejectCode::Refused).unwrap(), expected(0x85, 0));
    let with_edns = [&expected(0x83, 1)[..], b"\0\0\x29\x04\xd0\0\0\0\0\0\0"].concat();
    asked[11] = 1;
    asked.extend(OPT);
    assert_eq!(rejection(&asked, RejectCode::NameError).unwrap(), with_edns);
    assert_eq!(rejection(&asked[..14], RejectCode::Refused).unwrap(), b"\x12\x34\x81\x85\0\0\0\0\0\0\0\0");
}

#[test]
fn a_rejection_copies_the_wish_for_dnssec() {
    for flag in [0, 0x80] {
        let mut asked = [&query(7, "a.example")[..], OPT].concat();
        let at = asked.len() - 4;
        (asked[11], asked[at]) = (1, flag);
        assert_eq!(rejection(&asked, RejectCode::Refused).unwrap()[at], flag);
    }
}

#[test]
fn the_hints_of_https_and_svcb_records_are_addresses() {
    let ipv6 = "2001:db8::7".parse::<std::net::Ipv6Addr>().unwrap().octets();
    let parameters = [&b"\0\x01\0\x03\x02h2\0\x04\0\x08\xc0\0\x02\x07\xc0\0\x02\x08\0\x06\0\x10"[..], &ipv6].concat();
    // Priority 0 makes a record an alias, whose parameters clients ignore.
    for (kind, priority, expected) in [
        (65, 1, "192.0.2.7 60, 192.0.2.8 60, 2001:db8::7 60"),
        (64, 1, "192.0.2.7 60, 192.0.2.8 60, 2001:db8::7 60"),
        (65, 0, ""),
    ] {
        let mut bytes = answer("a.example", &[]);
        bytes[7] = 1;
        bytes.extend([0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 60, 0, parameters.len() as u8 + 3, 0, priority, 0]);
        bytes.extend(&parameters);
        assert_eq!(found(&bytes), expected);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x07;
            assert!(addresses(&damaged).len() <= 4 && addresses(&bytes[..at]).is_empty());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 5000, rng_seed: RngSeed::Fixed(53), ..ProptestConfig::default() })]

    #[test]
    fn no_damage_panics_or_gives_an_unprintable_name(
        damage in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![any::<u8>(), Just(0xc0), 0..40u8]), 0..8),
        len in 0..200usize,
    ) {
        let mut bytes = answer("a.x", &[("a.x", 5, "b.x"), ("b.x", 5, "192.0.2.1"), ("b.x", 5, "2001:db8::1")]);
        bytes[11] = 1;
        bytes.extend(OPT);
        for (at, byte) in damage {
            *at.get_mut(&mut bytes) = byte;
        }
        bytes.truncate(len);
        let head = Head::read(&bytes);
        prop_assert!(addresses(&bytes).len() <= 3);
        let rejected = rejection(&bytes, RejectCode::Refused).and_then(|bytes| Head::read(&bytes));
        prop_assert_eq!(rejected, head.clone().map(|head| Head { is_answer: true, ..head }));
        let name = head.and_then(|head| head.name).unwrap_or_default();
        prop_assert!(name.bytes().all(|byte| byte.is_ascii_graphic()));
    }
}

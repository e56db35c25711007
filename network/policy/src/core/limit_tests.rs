//! A policy that is too large closes its own pods, and costs no more than its text.

use model::{
    Action, Aggregates, CidrPeer, DefaultDeny, Families, Peer, PortRule, Ports, Prefix, Protocol, ReservedIdentity,
    RuleEntry, RuleResource, Selector,
};
use tables::PolicyVerdict;

use super::*;
use crate::Limits;

const POD: NumericIdentity = NumericIdentity::new(1000);

struct Node {
    core: Core,
    rows: BTreeMap<PolicyKey, PolicyMapRow>,
}

fn address(number: u32) -> Prefix {
    Prefix::host(std::net::Ipv4Addr::from((10 << 24) + number).into())
}

fn identity(number: u32) -> NumericIdentity {
    NumericIdentity::new((1 << 24) + 1 + number)
}

fn peer(cidr: Prefix, except: Vec<Prefix>) -> Peer {
    Peer::Cidr(CidrPeer { cidr, except, world: ReservedIdentity::WorldIpv4 })
}

/// Allows some addresses some ports, each of which takes one row.
fn entry(addresses: std::ops::Range<u32>, ports: std::ops::Range<u16>) -> RuleEntry {
    let port = |port| PortRule { proto: Protocol::Tcp, ports: Ports::Range(port, port), requests: None };
    let peers = Some(addresses.map(|number| peer(address(number), Vec::new())).collect());
    RuleEntry { action: Action::Allow, authentication: None, peers, ports: ports.map(port).collect() }
}

impl Node {
    fn new(limits: Limits, addresses: u32) -> Self {
        let core = Core::new(Options { limits, ..Options::new("east", Aggregates::default()) });
        let mut node = Self { core, rows: BTreeMap::new() };
        node.core.handle_local(POD, Some(Labels::default()));
        node.add(0..addresses);
        node
    }

    fn add(&mut self, addresses: std::ops::Range<u32>) -> &mut Self {
        let families = Families { ipv4: true, ipv6: true };
        addresses.for_each(|number| self.core.handle_identity(identity(number), families.labels(address(number))));
        self
    }

    fn remove(&mut self, addresses: std::ops::Range<u32>) -> &mut Self {
        for id in addresses.map(identity) {
            self.core.handle_identity_gone(id);
            self.core.handle_unused(id);
        }
        self
    }

    fn allow(&mut self, egress: Vec<RuleEntry>) -> &mut Self {
        let (resource, default_deny) = (RuleResource::new("shop", "p"), DefaultDeny { ingress: false, egress: true });
        let key = ("shop".into(), "p".into(), resource.kind, 0);
        let rule = Rule { resource, subject: Selector::all(), ingress: vec![], egress, default_deny, missing: vec![] };
        self.core.handle_rule(key, Some(Arc::new(rule)));
        self
    }

    /// The number of rows, or why the set is closed.
    fn resolve(&mut self) -> Result<usize, Excess> {
        for op in self.core.resolve() {
            match op {
                RowOp::Upsert(row) => drop(self.rows.insert(row.key, row)),
                RowOp::Delete(key) => assert!(self.rows.remove(&key).is_some(), "{key:?}"),
            }
        }
        let Some(excess) = self.rows.values().find_map(|row| row.excess) else { return Ok(self.rows.len()) };
        assert_eq!(self.rows.values().map(|row| row.verdict).collect::<Vec<_>>(), [PolicyVerdict::Deny; 2]);
        Err(excess)
    }
}

#[test]
fn a_set_is_closed_exactly_while_it_does_not_fit() {
    // One row leaves ingress open.
    let mut node = Node::new(Limits { rows: 101, ..Limits::default() }, 10);
    assert_eq!(node.allow(vec![entry(0..12, 1..11)]).resolve(), Ok(101));
    assert_eq!(node.add(10..11).resolve(), Err(Excess::Rows(111)));
    assert_eq!(node.add(11..12).remove(0..1).resolve(), Err(Excess::Rows(111)));
    assert_eq!(node.remove(1..2).resolve(), Ok(101));
    assert_eq!(node.allow(vec![entry(0..12, 1..12)]).resolve(), Err(Excess::Rows(111)));
    node.core.handle_local(POD, None);
    assert_eq!(node.resolve(), Ok(0));
}

/// All 60 million rows were made before the kernel refused them, and no pod started meanwhile.
#[test]
fn rows_are_counted_and_not_made() {
    let mut node = Node::new(Limits { rows: 16_384, ..Limits::default() }, 2_000);
    let shared = entry(0..2_000, 1..30_001);
    assert_eq!(node.allow(vec![shared]).resolve(), Err(Excess::Rows(60_000_001)));
    // With a port of its own, each peer must be counted by itself.
    let own = |(at, port)| entry(at..at + 1, port..port + 1);
    let with_own = |shared| (0..2_000).zip(40_000..).map(own).chain([shared]).collect();
    let counted = node.allow(with_own(entry(0..2_000, 1..1_001))).resolve();
    assert!(matches!(counted, Err(Excess::AtLeast(16_385..100_000))), "{counted:?}");
    assert_eq!(node.allow(with_own(entry(0..2_000, 1..30_001))).resolve(), Err(Excess::Overlaps));
    assert_eq!(node.allow(vec![entry(0..2_000, 1..3)]).resolve(), Ok(4_001));
}

#[test]
fn selectors_that_all_match_the_same_identities_are_limited_whichever_comes_first() {
    let wide = |count| {
        let peers = (0..count).map(|number| peer("10.0.0.0/8".parse().unwrap(), vec![address(number)])).collect();
        vec![RuleEntry { peers: Some(peers), ..RuleEntry::default() }]
    };
    let mut node = Node::new(Limits { comparisons: 10_000, ..Limits::default() }, 50);
    assert_eq!(node.allow(wide(100)).resolve(), Ok(51));
    assert_eq!(node.add(50..200).resolve(), Err(Excess::Selectors));
    assert_eq!(node.core.selectors().selectors().count(), 0);
    assert_eq!(node.remove(80..200).resolve(), Ok(81));
    assert_eq!(node.allow(wide(200)).resolve(), Err(Excess::Selectors));
    assert_eq!(
        node.add(80..1_000).allow(vec![entry(0..1_000, 1..2)]).resolve(),
        Ok(1_001),
        "narrow ones are no burden"
    );
}

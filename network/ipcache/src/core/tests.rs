use model::{IpEntry, Labels};
use proptest::prelude::ProptestConfig;
use proptest::test_runner::RngSeed;
use statedb::{Writer, table};

use super::*;

/// Remote clusters fill 1,016 rows for addresses, and are displaced beyond 1,020.
const SIZES: MapSizes = MapSizes { addresses: 1024, ranges: 256 };

struct Bench {
    core: Core,
    ips: Writer<IpClaim>,
    identities: Writer<Identity>,
    rows: Writer<IpcacheRow>,
    progress: PolicyProgress,
}

fn cluster(name: &str) -> ClusterName {
    ClusterName::try_new(name).unwrap()
}

fn prefix(text: &str) -> Prefix {
    text.parse().unwrap()
}

impl Bench {
    fn new() -> Self {
        let core = Core::new(cluster("east"), vec!["192.0.2.1".parse().unwrap()], SIZES);
        let progress = PolicyProgress { identities: u64::MAX, ..PolicyProgress::default() };
        Self { core, ips: table().0, identities: table().0, rows: table().0, progress }
    }

    fn import(&mut self, from: (Source, &str), ip: &str, identity: u32, host: &str) {
        let mut entry = IpEntry::new(prefix(ip), NumericIdentity::new(identity));
        entry.host_ip = host.parse().ok();
        self.ips.upsert(IpClaim { origin: Origin::new(from.0, cluster(from.1)), entry });
        self.core.handle_import(prefix(ip));
    }

    fn withdraw(&mut self, from: (Source, &str), ip: &str) {
        self.ips.delete(&(prefix(ip), Origin::new(from.0, cluster(from.1))));
        self.core.handle_import(prefix(ip));
    }

    /// The operations as text: `+prefix=identity@tunnel` and `-prefix`.
    fn resolve(&mut self) -> String {
        let (ips, identities) = (self.ips.reader().snapshot(), self.identities.reader().snapshot());
        let show = |op: &RowOp| match op {
            RowOp::Upsert(row) => {
                let tunnel = row.behind().map(|ip| format!("@{ip}")).unwrap_or_default();
                format!("+{}={}{tunnel}", row.prefix, row.identity)
            }
            RowOp::Delete(prefix) => format!("-{prefix}"),
        };
        let rows = self.rows.reader().snapshot();
        let ops = self.core.resolve(&ips, &identities, &self.progress, &rows);
        let text = ops.iter().map(show).collect::<Vec<_>>().join(" ");
        for op in ops {
            match op {
                RowOp::Upsert(row) => drop(self.rows.upsert(row)),
                RowOp::Delete(prefix) => drop(self.rows.delete(&prefix)),
            }
        }
        text
    }

    /// Resolves until nothing is left to do. Returns how many rows east, north and west have.
    fn settle(&mut self) -> [usize; 3] {
        while self.core.is_dirty() {
            self.resolve();
            assert!(self.rows.reader().snapshot().iter().filter(|row| row.prefix.is_host()).count() <= SIZES.addresses);
        }
        let rows = self.rows.reader().snapshot();
        ["east", "north", "west"].map(|name| rows.iter().filter(|row| row.origin.cluster.as_str() == name).count())
    }

    fn import_many(&mut self, from: (Source, &str), numbers: std::ops::Range<u32>) {
        numbers.for_each(|number| self.import(from, &address(number), 300, ""));
    }
}

const OWN: (Source, &str) = (Source::Kvstore, "east");
const WEST: (Source, &str) = (Source::ClusterMesh, "west");
const NORTH: (Source, &str) = (Source::ClusterMesh, "north");
const DISK: (Source, &str) = (Source::Restored, "west");

#[test]
fn higher_source_wins_and_the_next_takes_over() {
    let mut bench = Bench::new();
    bench.import(DISK, "10.0.0.1", 1000, "192.0.2.9");
    assert_eq!(bench.resolve(), "+10.0.0.1=1000@192.0.2.9");
    bench.import(OWN, "10.0.0.1", 1001, "192.0.2.1");
    assert_eq!(bench.resolve(), "+10.0.0.1=1001", "our own node needs no tunnel");
    bench.import(WEST, "10.0.0.1", 1002, "192.0.2.7");
    assert_eq!(bench.resolve(), "", "a remote claim never outranks our own store");
    bench.withdraw(OWN, "10.0.0.1");
    assert_eq!(bench.resolve(), "+10.0.0.1=1002@192.0.2.7");
    bench.withdraw(WEST, "10.0.0.1");
    bench.withdraw(DISK, "10.0.0.1");
    assert_eq!(bench.resolve(), "-10.0.0.1");
}

#[test]
fn between_remotes_the_first_claim_holds_and_the_second_is_counted() {
    let mut bench = Bench::new();
    bench.import(WEST, "10.0.0.1", 1002, "192.0.2.7");
    assert_eq!(bench.resolve(), "+10.0.0.1=1002@192.0.2.7");
    bench.import(NORTH, "10.0.0.1", 1003, "192.0.2.8");
    assert_eq!(bench.resolve(), "");
    assert_eq!(bench.core.conflicts(), 1);
    bench.withdraw(WEST, "10.0.0.1");
    assert_eq!(bench.resolve(), "+10.0.0.1=1003@192.0.2.8");
    assert_eq!(bench.core.conflicts(), 0);
}

#[test]
fn row_waits_until_policy_knows_its_identity_and_the_old_one_stays_meanwhile() {
    let mut bench = Bench::new();
    bench.import(WEST, "10.0.0.1", 1002, "192.0.2.7");
    assert_eq!(bench.resolve(), "+10.0.0.1=1002@192.0.2.7", "an unknown identity does not hold a row back");
    bench.progress.identities = 0;
    let origin = Origin::new(Source::ClusterMesh, cluster("west"));
    bench.identities.upsert(Identity {
        id: NumericIdentity::new(1003),
        labels: Labels::default(),
        origin,
        create_revision: 1,
    });
    bench.import(WEST, "10.0.0.1", 1003, "192.0.2.7");
    assert_eq!(bench.resolve(), "");
    assert_eq!(bench.core.waiting(), 1);
    bench.progress.identities = 1;
    bench.core.handle_progress(&bench.progress.clone());
    assert_eq!(bench.resolve(), "+10.0.0.1=1003@192.0.2.7");
    assert_eq!(bench.core.waiting(), 0);
}

/// Once, each step of policy checked every waiting address again, which made a cold start quadratic.
#[test]
fn progress_looks_at_those_alone_whose_identity_it_has_reached() {
    let mut bench = Bench::new();
    bench.progress.identities = 0;
    for number in 1..=3 {
        bench.identities.upsert(Identity {
            id: NumericIdentity::new(1000 + number),
            labels: Labels::default(),
            origin: Origin::new(Source::ClusterMesh, cluster("west")),
            create_revision: 1,
        });
        bench.import(WEST, &format!("10.0.0.{number}"), 1000 + number, "192.0.2.7");
    }
    assert_eq!(bench.resolve(), "");
    let progress = |bench: &mut Bench, identities| {
        bench.progress.identities = identities;
        bench.core.handle_progress(&bench.progress.clone());
        bench.core.dirty.len()
    };
    assert_eq!(progress(&mut bench, 2), 2);
    assert_eq!(bench.resolve(), "+10.0.0.1=1001@192.0.2.7 +10.0.0.2=1002@192.0.2.7");
    assert_eq!(progress(&mut bench, 2), 0);
    // The last identity is deleted before policy has seen it. As an unknown identity, it no longer delays the row.
    bench.identities.delete(&NumericIdentity::new(1003));
    assert_eq!(progress(&mut bench, 4), 1);
    assert_eq!(bench.resolve(), "+10.0.0.3=1003@192.0.2.7");
    assert_eq!((bench.core.waiting(), bench.core.awaited.len()), (0, 0));
}

#[test]
fn a_range_has_its_number_unless_somebody_lives_there_and_lies_behind_its_node() {
    let mut bench = Bench::new();
    let cidr = |bench: &mut Bench, text: &str, id: Option<u32>| {
        bench.core.handle_cidr(prefix(text), id.map(NumericIdentity::new), &cluster("east"));
    };
    cidr(&mut bench, "10.0.0.0/8", Some(1 << 24 | 1));
    cidr(&mut bench, "10.0.2.0/24", Some(1 << 24 | 2));
    cidr(&mut bench, "10.0.2.64/26", Some(1 << 24 | 3));
    cidr(&mut bench, "10.0.0.1", Some(1 << 24 | 4));
    assert_eq!(bench.resolve(), "+10.0.0.0/8=16777217 +10.0.0.1=16777220 +10.0.2.0/24=16777218 +10.0.2.64/26=16777219");
    let mut node = model::Node::new(model::NodeName::try_new("b").unwrap(), cluster("east"), Default::default());
    node.source = Source::Kvstore;
    node.addresses =
        vec![model::NodeAddress { kind: model::AddressKind::InternalIp, ip: "192.0.2.2".parse().unwrap() }];
    node.ipv4_alloc_cidr = Some(prefix("10.0.2.0/24"));
    node.ipv4_secondary_alloc_cidrs = vec![prefix("10.7.0.0/24")];
    let name = model::NodeName::try_new("a").unwrap();
    let own = crate::Own {
        cluster: cluster("east"),
        name,
        ips: Vec::new(),
        ipv6_underlay: false,
        dual_stack: true,
        tunnels_to: crate::TunnelsTo::Able,
        floating: Default::default(),
    };
    let claims = crate::node_claims(&node, &own);
    bench.core.handle_node(Vec::new(), claims.clone());
    let text = bench.resolve();
    for part in ["+10.0.2.0/24=16777218@192.0.2.2", "+10.0.2.64/26=16777219@192.0.2.2", "+10.7.0.0/24=9@192.0.2.2"] {
        assert!(text.contains(part), "{text}");
    }
    bench.import(WEST, "10.0.0.1", 1002, "192.0.2.7");
    assert_eq!(bench.resolve(), "+10.0.0.1=1002@192.0.2.7", "a pod is never of a range");
    cidr(&mut bench, "10.0.2.0/24", None);
    assert_eq!(bench.resolve(), "+10.0.2.0/24=9@192.0.2.2");
    bench.core.handle_node(claims, Vec::new());
    let text = bench.resolve();
    assert!(text.contains("+10.0.2.64/26=16777219 ") || text.ends_with("+10.0.2.64/26=16777219"), "{text}");
    cidr(&mut bench, "10.0.2.64/26", None);
    assert_eq!(bench.resolve(), "-10.0.2.64/26");
    assert_eq!(bench.core.conflicts(), 0);
}

#[test]
fn nodes_claim_their_addresses_and_cidrs() {
    let mut node = model::Node::new(model::NodeName::try_new("b").unwrap(), cluster("east"), Default::default());
    node.source = Source::Kvstore;
    let address = |kind, ip: &str| model::NodeAddress { kind, ip: ip.parse().unwrap() };
    node.addresses = vec![
        address(model::AddressKind::InternalIp, "192.0.2.2"),
        address(model::AddressKind::CiliumInternalIp, "10.0.2.1"),
    ];
    node.ipv4_alloc_cidr = Some(prefix("10.0.2.0/24"));
    node.ipv4_health_ip = "10.0.2.9".parse().ok();
    let own = |name: &str, dual_stack| crate::Own {
        ipv6_underlay: false,
        cluster: cluster("east"),
        name: model::NodeName::try_new(name).unwrap(),
        ips: Vec::new(),
        dual_stack,
        tunnels_to: crate::TunnelsTo::Able,
        floating: Default::default(),
    };
    let claims = |name: &str, dual_stack| crate::node_claims(&node, &own(name, dual_stack));
    let mut bench = Bench::new();
    bench.core.handle_node(Vec::new(), claims("a", true));
    let other = "+10.0.2.0/24=9@192.0.2.2 +10.0.2.1=6@192.0.2.2 +10.0.2.9=4@192.0.2.2 +192.0.2.2=6";
    let sorted = |text: String| {
        let mut words: Vec<_> = text.split(' ').map(str::to_owned).collect();
        words.sort();
        words.join(" ")
    };
    assert_eq!(sorted(bench.resolve()), other);
    // With one address family, there is only one world identity.
    bench.core.handle_node(claims("a", true), claims("a", false));
    assert_eq!(bench.resolve(), "+10.0.2.0/24=2@192.0.2.2");
    bench.core.handle_node(claims("a", false), claims("b", true));
    assert_eq!(sorted(bench.resolve()), "+10.0.2.1=1 +10.0.2.9=4 +192.0.2.2=1 -10.0.2.0/24");
}

/// Release 0.2.0 refused connections to its node ports that came through the tunnel.
#[test]
fn the_tunnel_leads_to_a_nodes_own_address_only_if_both_ends_have_that_way() {
    use crate::TunnelsTo;
    let mut silent = model::Node::new(model::NodeName::try_new("b").unwrap(), cluster("east"), Default::default());
    silent.addresses =
        vec![model::NodeAddress { kind: model::AddressKind::InternalIp, ip: "192.0.2.2".parse().unwrap() }];
    let mut able = silent.clone();
    able.publish_release(model::Defaults::V0_2);
    for (tunnels_to, expected) in
        [(TunnelsTo::None, [false, false]), (TunnelsTo::Able, [false, true]), (TunnelsTo::All, [true, true])]
    {
        let name = model::NodeName::try_new("a").unwrap();
        let own = crate::Own {
            cluster: cluster("east"),
            name,
            ips: Vec::new(),
            ipv6_underlay: false,
            dual_stack: true,
            tunnels_to,
            floating: Default::default(),
        };
        let has_tunnel = |node| crate::node_claims(node, &own)[0].1.tunnel_endpoint.is_some();
        assert_eq!([&silent, &able].map(has_tunnel), expected, "{tunnels_to:?}");
    }
}

#[test]
fn a_floating_address_is_behind_its_latest_holder_and_keeps_its_identity() {
    let own = crate::Own {
        cluster: cluster("east"),
        name: "a".parse().unwrap(),
        ips: Vec::new(),
        ipv6_underlay: false,
        dual_stack: false,
        tunnels_to: crate::TunnelsTo::All,
        floating: model::FloatingCover::AllExcept(vec![prefix("192.0.2.200/32")]),
    };
    let holder = |number: u8, source, since| {
        let mut node = model::Node::new(format!("n{number}").parse().unwrap(), cluster("east"), Default::default());
        node.source = source;
        node.addresses =
            vec![model::NodeAddress { kind: model::AddressKind::InternalIp, ip: [192, 0, 2, number].into() }];
        node.set_floating_addresses(
            &[100, 200].map(|last| model::FloatingAddress { ip: [192, 0, 2, last].into(), since }),
        );
        crate::floating_claims(&node, &own)
    };
    let seen = |bench: &mut Bench| {
        bench.resolve();
        let rows = bench.rows.reader().snapshot();
        assert!(rows.get(&prefix("192.0.2.200/32")).is_none());
        let row = rows.get(&prefix("192.0.2.100/32")).unwrap();
        format!("{}@{}", row.identity, row.tunnel_endpoint.unwrap())
    };
    let mut bench = Bench::new();
    for claims in [holder(2, Source::Kvstore, 20), holder(3, Source::Kvstore, 10), holder(4, WEST.0, 30)] {
        bench.core.handle_floating(&[], claims);
    }
    assert_eq!(seen(&mut bench), "2@192.0.2.2");
    bench.core.handle_cidr(prefix("192.0.0.0/16"), Some(NumericIdentity::new(16_777_217)), &cluster("east"));
    assert_eq!(seen(&mut bench), "16777217@192.0.2.2");
    bench.core.handle_floating(&holder(2, Source::Kvstore, 20), Vec::new());
    assert_eq!(seen(&mut bench), "16777217@192.0.2.3");
}

fn address(number: u32) -> String {
    std::net::Ipv4Addr::from(0x0a00_0000 + number).to_string()
}

#[test]
fn a_cluster_that_fills_a_map_displaces_only_its_own_addresses() {
    let mut bench = Bench::new();
    bench.import_many(WEST, 0..3000);
    assert_eq!(bench.settle(), [0, 0, 1016]);
    bench.import_many(OWN, 3000..3216);
    bench.import_many(NORTH, 4000..4100);
    assert_eq!(bench.settle(), [216, 100, 700]);
    assert_eq!(bench.core.left_out(), [(cluster("west"), 2300)].into());
    bench.import_many(NORTH, 4100..6000);
    assert_eq!(bench.settle(), [216, 400, 400], "two that are too large get the same");
    (4000..6000).for_each(|number| bench.withdraw(NORTH, &address(number)));
    (0..2500).for_each(|number| bench.withdraw(WEST, &address(number)));
    assert_eq!(bench.settle(), [216, 0, 500]);
    assert!(bench.core.left_out().is_empty());
}

#[test]
fn ranges_have_a_map_of_their_own() {
    let mut bench = Bench::new();
    bench.import_many(WEST, 0..10);
    (0..1000).for_each(|number| bench.import(WEST, &format!("{}/31", address(100 + 2 * number)), 300, ""));
    bench.import(NORTH, "10.9.0.0/24", 300, "");
    assert_eq!(bench.settle(), [0, 1, 10 + 253]);
}

proptest::proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(24), ..ProptestConfig::default() })]

    /// The clusters' addresses overlap, so rows also pass from one to another.
    #[test]
    fn every_claimed_address_has_a_row_or_is_counted_as_left_out(
        steps in proptest::collection::vec((0..3usize, 0..1500u32, 0..600u32, 0..3u32), 1..10),
    ) {
        let mut bench = Bench::new();
        for (from, first, count, identity) in steps {
            let from = [OWN, NORTH, WEST][from];
            for number in (first..first + count).filter(|number| from != OWN || number % 4 == 0) {
                match identity {
                    0 => bench.withdraw(from, &address(number)),
                    _ => bench.import(from, &address(number), 300 + identity, ""),
                }
            }
            let (rows, ips) = (bench.settle(), bench.ips.reader().snapshot());
            let claimed: BTreeSet<_> = ips.iter().map(|row| row.entry.prefix).collect();
            let (written, left_out) = (rows.iter().sum::<usize>(), bench.core.left_out().values().sum::<usize>());
            assert_eq!(rows[0], ips.iter().filter(|row| row.origin.source == OWN.0).count());
            assert_eq!(written + left_out, claimed.len());
            assert!(left_out == 0 || written >= 1015, "{left_out} are left out beside {written} rows");
        }
    }
}

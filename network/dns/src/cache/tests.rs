use std::net::Ipv4Addr;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const OPTIONS: CacheOptions =
    CacheOptions { min_ttl_secs: 0, max_per_name: 1000, max_deferred: 10_000, idle_grace_secs: 0 };

/// A cache, and the table that its changes have filled. Addresses are numbers.
struct Fixture {
    cache: Cache,
    table: BTreeMap<IpAddr, Vec<NamePattern>>,
}

fn ip(number: u32) -> IpAddr {
    Ipv4Addr::from(number).into()
}

impl Fixture {
    fn new(options: CacheOptions, patterns: &[&str]) -> Self {
        let mut fixture = Self { cache: Cache::new(options), table: BTreeMap::new() };
        fixture.patterns(patterns);
        fixture
    }

    fn patterns(&mut self, patterns: &[&str]) {
        self.cache.set_patterns(patterns.iter().map(|text| text.parse().unwrap()).collect());
    }

    fn learn(&mut self, now: u64, endpoint: u16, name: &str, addresses: &[u32], ttl_secs: u32) {
        let found: Vec<_> = addresses.iter().map(|number| Resolved { address: ip(*number), ttl_secs }).collect();
        self.cache.learn(now, EndpointId(endpoint), name, &found);
    }

    fn sweep(&mut self, now: u64, in_use: &[u32]) -> String {
        self.cache.sweep(now, &in_use.iter().copied().map(ip).collect());
        self.rows()
    }

    fn rows(&mut self) -> String {
        self.table.extend(self.cache.take_changes());
        self.table.retain(|_, patterns| !patterns.is_empty());
        let row = |(address, patterns): (&IpAddr, &Vec<NamePattern>)| {
            let patterns: Vec<_> = patterns.iter().map(ToString::to_string).collect();
            format!("{}={}", address.to_string().trim_start_matches("0.0.0."), patterns.join("+"))
        };
        self.table.iter().map(row).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn an_address_has_the_patterns_of_all_its_names_and_a_new_pattern_finds_cached_ones() {
    let mut it = Fixture::new(OPTIONS, &["a.x"]);
    it.learn(0, 1, "a.x.", &[1, 2], 5);
    it.learn(0, 2, "b.x.", &[2, 3], 5);
    assert_eq!(it.rows(), "1=a.x 2=a.x");
    it.patterns(&["a.x", "b.x"]);
    assert_eq!(it.rows(), "1=a.x 2=a.x+b.x 3=b.x");
    it.patterns(&["b.x"]);
    assert_eq!(it.rows(), "2=b.x 3=b.x");
    assert_eq!(it.cache.forget(Some(&"b.*".parse().unwrap())), 2);
    assert_eq!((it.rows().as_str(), it.cache.lookups().count()), ("", 2));
}

#[test]
fn an_address_lasts_for_its_longest_time_or_the_minimum_and_a_minute_more() {
    let mut it = Fixture::new(CacheOptions { min_ttl_secs: 100, ..OPTIONS }, &["a.x"]);
    it.learn(0, 1, "a.x.", &[1], 0);
    it.learn(0, 1, "a.x.", &[2], 500);
    it.learn(10, 1, "a.x.", &[2], 1);
    assert!(!it.cache.is_sweep_due(99) && it.cache.is_sweep_due(100));
    assert_eq!(it.sweep(159, &[]), "1=a.x 2=a.x");
    assert_eq!(it.sweep(160, &[]), "2=a.x");
    assert_eq!(it.sweep(559, &[]), "2=a.x");
    assert_eq!(it.sweep(560, &[]), "");
}

#[test]
fn an_address_in_use_stays_until_the_grace_period_after_its_last_flow() {
    let mut it = Fixture::new(CacheOptions { idle_grace_secs: 50, ..OPTIONS }, &["a.x"]);
    it.learn(0, 1, "a.x.", &[1, 2], 5);
    assert_eq!(it.sweep(1000, &[1]), "1=a.x");
    assert_eq!(it.cache.lookups().next().unwrap().state, State::InUse);
    assert_eq!(it.sweep(1049, &[]), "1=a.x");
    assert_eq!(it.sweep(1050, &[]), "");
}

#[test]
fn beyond_the_limit_of_a_name_the_oldest_addresses_go_unless_they_are_in_use() {
    let mut it = Fixture::new(CacheOptions { max_per_name: 2, max_deferred: 2, ..OPTIONS }, &["a.x"]);
    for number in 1..=4 {
        it.learn(number.into(), 1, "a.x.", &[number], 3600);
    }
    assert_eq!(it.sweep(5, &[1]), "1=a.x 3=a.x 4=a.x");
    for number in 5..=9 {
        it.learn(number.into(), 1, "a.x.", &[number], 3600);
    }
    assert_eq!(it.rows(), "1=a.x 7=a.x 8=a.x 9=a.x");
}

#[test]
fn a_flood_of_names_is_bounded_and_displaces_nothing_that_policy_selects() {
    let mut it = Fixture::new(OPTIONS, &["a.x"]);
    it.learn(0, 1, "a.x.", &[1], 3600);
    let many: Vec<u32> = (1000..2000).collect();
    for name in 0..40 {
        it.learn(1, 1, &format!("n{name}.y."), &many, 3600);
    }
    assert!(it.cache.lookups().count() <= MAX_PER_ENDPOINT + OPTIONS.max_deferred);
    for name in 0..220 {
        it.learn(2, 2 + name % 11, &format!("n{name}.y."), &many, 3600);
    }
    assert!(it.cache.lookups().count() <= MAX_TOTAL);
    assert_eq!(it.sweep(3, &[]), "1=a.x");
}

#[test]
fn what_expired_while_no_agent_ran_lingers_and_a_clock_set_back_prolongs_nothing() {
    let mut old = Fixture::new(OPTIONS, &[]);
    old.learn(0, 1, "a.x.", &[1], 5);
    old.learn(9000, 1, "a.x.", &[2], 5);
    let mut it = Fixture::new(OPTIONS, &["a.x"]);
    old.cache.lookups().for_each(|lookup| it.cache.restore(1000, &lookup));
    assert_eq!(it.sweep(1059, &[]), "1=a.x 2=a.x");
    assert_eq!(it.sweep(1065, &[]), "");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(53), ..ProptestConfig::default() })]

    #[test]
    fn the_changes_add_up_to_what_the_lookups_say(steps in prop::collection::vec((0..6u8, 0..8u32, 0..8u32), 0..80)) {
        const PATTERNS: [&str; 3] = ["*.x", "n1.x", "n2.*"];
        let mut it = Fixture::new(CacheOptions { max_per_name: 2, max_deferred: 3, ..OPTIONS }, &[]);
        for (step, (kind, a, b)) in steps.into_iter().enumerate() {
            let now = step as u64 * 10;
            match kind {
                0 => it.patterns(&(0..3).filter(|bit| a >> bit & 1 == 1).map(|bit| PATTERNS[bit]).collect::<Vec<_>>()),
                1 => drop(it.sweep(now, &[a, b])),
                _ => it.learn(now, u16::from(kind % 2), &format!("n{}.x.", a % 3), &[a, b], b * 10),
            }
            it.rows();
            let mut fresh: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
            for lookup in it.cache.lookups() {
                for pattern in it.cache.patterns.all.iter().filter(|pattern| pattern.matches(&lookup.name)) {
                    fresh.entry(lookup.address).or_default().insert(pattern.clone());
                }
            }
            prop_assert_eq!(&it.table, &fresh.into_iter().map(|(ip, set)| (ip, Vec::from_iter(set))).collect());
            let counted: usize = it.cache.endpoints.values().map(OfEndpoint::len).sum();
            prop_assert_eq!((counted, it.cache.addresses.pairs()), (it.cache.lookups().count(), counted));
        }
    }
}

//! Tests which transactions the core writes for one cluster.

use model::{ClusterId, ClusterIdLayout};

use super::*;

struct Bench {
    core: Core,
    start: Instant,
}

impl Bench {
    /// The remote cluster is west, with id 2. Values are not checked.
    fn new() -> Self {
        let start = Instant::now();
        let rules = Rules::new("west".parse().unwrap(), ClusterId::try_new(2).unwrap(), ClusterIdLayout::Max255, None);
        Self { core: Core::new(start, rules, RandomState::new()), start }
    }

    fn at(&self, ms: u64) -> Instant {
        self.start + Duration::from_millis(ms)
    }

    /// Passes events to the core. Words are `name=value`, `-name@revision`, `done`, `unknown` and `relisted`.
    fn tell(&mut self, resource: Resource, words: &str) {
        let source = Source::State.prefix(resource, &"west".parse().unwrap());
        let event = |word: &str| match (word, word.strip_prefix('-'), word.split_once('=')) {
            ("done", ..) => Event::ListDone,
            ("unknown", ..) => Event::StoreUnknown,
            ("relisted", ..) => Event::Relisted { unproven: 0 },
            (_, Some(gone), _) => {
                let (name, revision) = gone.split_once('@').unwrap();
                Event::Deleted { key: format!("{source}{name}").into(), revision: revision.parse().unwrap() }
            }
            (_, _, Some((name, value))) => Event::Created(KeyValue {
                key: format!("{source}{name}").into(),
                value: value.to_owned().into(),
                create_revision: 1,
                mod_revision: 1,
                version: 1,
                lease: None,
            }),
            _ => panic!("{word}"),
        };
        let events: Vec<Event> = words.split_whitespace().map(event).collect();
        self.core.handle_events(resource, &source, &events, |_, _| {});
    }

    /// The next transaction as text: `+` for a put, `-` for a delete, `*` for all keys with a prefix.
    fn take(&mut self, ms: u64) -> String {
        let now = self.at(ms);
        let short = |(_, change): &(u64, Change)| {
            let key = String::from_utf8_lossy(&change.key).replace("cilium/", "").replace("cache/", "");
            match &change.action {
                Action::Put { .. } => format!("+{key}"),
                Action::Delete { .. } => format!("-{key}"),
                Action::DeletePrefix => format!("-{key}*"),
            }
        };
        self.core.poll_write(now, || "now".into()).iter().map(short).collect::<Vec<_>>().join(" ")
    }

    fn written(&mut self, ms: u64) {
        let now = self.at(ms);
        self.core.handle_written(now, 7);
    }

    /// Lists all resources as empty, and writes the canaries.
    fn sync(&mut self) {
        Resource::ALL.into_iter().for_each(|resource| self.tell(resource, "done"));
        while !self.take(0).is_empty() {
            self.written(0);
        }
        assert!(self.core.is_synced());
    }
}

#[test]
fn a_canary_comes_after_the_last_key_of_its_resource() {
    let mut bench = Bench::new();
    bench.core.configure(&ClusterConfig::default());
    bench.tell(Resource::Nodes, "a=1 b=1");
    assert_eq!(bench.take(0), "+cluster-config/west +nodes/v1/west/a +nodes/v1/west/b");
    bench.tell(Resource::Nodes, "c=1 done");
    bench.tell(Resource::Services, "done");
    assert_eq!(bench.take(0), "", "one transaction at a time");
    bench.written(0);
    assert_eq!(bench.take(0), "+nodes/v1/west/c +synced/west/services/v1");
    let retry = bench.at(0);
    assert!(!bench.core.handle_failed(retry, &Cause::Timeout(Duration::ZERO), 1.0));
    // A change to a key that is not written yet must not let the canary overtake that key.
    bench.tell(Resource::Nodes, "c=2");
    assert_eq!(bench.take(0), "");
    assert_eq!(bench.take(50), "+nodes/v1/west/c +synced/west/services/v1");
    assert!(!bench.core.has_synced(Resource::Services));
    bench.written(50);
    assert!(bench.core.has_synced(Resource::Services) && !bench.core.has_synced(Resource::Nodes));
    assert_eq!(bench.take(50), "+synced/west/nodes/v1");
    bench.written(50);
    assert!(bench.core.has_synced(Resource::Nodes) && !bench.core.is_synced());
}

#[test]
fn only_what_differs_is_written_and_only_the_newest() {
    let mut bench = Bench::new();
    bench.sync();
    bench.tell(Resource::Ip, "10.2.0.1=a 10.2.0.1=b 10.2.0.2=a");
    assert_eq!(bench.take(0), "+ip/v1/west/10.2.0.1 +ip/v1/west/10.2.0.2");
    bench.written(0);
    bench.tell(Resource::Ip, "unknown 10.2.0.1=b 10.2.0.2=a relisted");
    assert_eq!(bench.take(0), "", "the same values, told again by another store");
    bench.tell(Resource::Ip, "-10.2.0.9@5 -10.2.0.1@6");
    assert_eq!(bench.take(0), "-ip/v1/west/10.2.0.1", "what never stood there is not deleted");
}

#[test]
fn what_went_together_goes_together_and_nothing_else_does() {
    let mut bench = Bench::new();
    bench.sync();
    bench.tell(Resource::Ip, "10.2.0.1=a 10.2.0.2=a 10.2.0.3=a 10.2.0.4=a 10.2.0.5=a 10.2.0.6=a");
    bench.take(0);
    bench.written(0);
    let mut next = |words: &str| {
        bench.tell(Resource::Ip, words);
        let text = bench.take(0);
        bench.written(0);
        text.replace("ip/v1/west/10.2.0.", "")
    };
    assert_eq!(next("-10.2.0.1@5 -10.2.0.2@5 -10.2.0.3@6"), "-1 -2", "a lease has ended");
    assert_eq!(next(""), "-3");
    assert_eq!(next("-10.2.0.4@9 -10.2.0.5@9 relisted"), "-4", "a list tells all at its own revision");
    assert_eq!(next("10.2.0.7=a"), "-5 +7");
}

#[test]
fn services_go_with_a_lease_only_where_they_are_on_one() {
    let check = |synced_canaries: bool, first: &str| {
        let mut bench = Bench::new();
        bench.sync();
        bench.core.configure(&ClusterConfig { synced_canaries, ..ClusterConfig::default() });
        bench.tell(Resource::Services, "ns/a=1 ns/b=1");
        bench.take(0);
        bench.written(0);
        bench.tell(Resource::Services, "-ns/a@5 -ns/b@5");
        assert_eq!(bench.take(0).replace("services/v1/west/ns/", ""), first);
    };
    check(true, "-a -b");
    check(false, "-a");
}

#[test]
fn a_transaction_has_one_lease_and_at_most_128_keys() {
    let mut bench = Bench::new();
    let ips = |range: std::ops::Range<u32>, value: &str| {
        range.map(|n| format!("10.2.{}.{}={value}", n >> 8, n & 255)).collect::<Vec<_>>().join(" ")
    };
    bench.tell(Resource::Ip, &ips(0..2500, "a"));
    let mut leases = [0; 3];
    loop {
        let now = bench.at(0);
        let changes = bench.core.poll_write(now, || "now".into());
        let mut slots: Vec<Slot> = changes
            .iter()
            .filter_map(|(_, change)| if let Action::Put { slot, .. } = change.action { Some(slot) } else { None })
            .collect();
        if slots.is_empty() {
            break;
        }
        assert!(slots.len() <= MAX_OPS);
        let count = slots.len();
        slots.dedup();
        assert_eq!(slots.len(), 1);
        leases[usize::from(slots[0])] += count;
        bench.written(0);
    }
    assert_eq!(leases, [1000, 1000, 500]);
    // Keys that alternate between three leases still need few transactions.
    let mixed: Vec<String> = (0..300).map(|n| (n % 3) * 1000 + n / 3).map(|n| ips(n..n + 1, "b")).collect();
    bench.tell(Resource::Ip, &mixed.join(" "));
    let counts = [(); 3].map(|()| {
        let count = bench.take(0).split_whitespace().count();
        bench.written(0);
        count
    });
    assert_eq!(counts, [100, 100, 100]);
}

#[test]
fn a_storm_is_copied_at_a_bounded_rate() {
    let mut bench = Bench::new();
    bench.sync();
    let (mut written, mut value) = (0, 0);
    for ms in 0..10_000 {
        value += 1;
        let storm: Vec<String> = (0..20).map(|n| format!("10.2.0.{n}={value}")).collect();
        bench.tell(Resource::Ip, &storm.join(" "));
        written += bench.take(ms).split_whitespace().count();
        bench.written(ms);
    }
    let most = 11 * RATE as usize + 2 * MAX_OPS;
    assert!((10 * RATE as usize..most).contains(&written), "{written} of 200,000 changes in 10 s");
}

#[test]
fn what_our_store_never_takes_is_left_out_and_the_rest_goes_on() {
    let mut bench = Bench::new();
    bench.tell(Resource::Nodes, "a=1 b=1 c=1 done");
    let large = Cause::Refused("etcdserver: request is too large".to_owned());
    let (mut now, mut tries) = (0, 0);
    let left_out = loop {
        now += 10_000;
        let taken = bench.take(now);
        tries += 1;
        if taken.contains("/b") {
            let at = bench.at(now);
            if bench.core.handle_failed(at, &large, 1.0) {
                break taken;
            }
        } else {
            bench.written(now);
        }
    };
    assert_eq!(left_out, "+nodes/v1/west/b");
    assert!(tries < 12, "{tries}");
    assert_eq!(bench.take(now), "+nodes/v1/west/c");
    bench.written(now);
    assert_eq!(bench.take(now), "+synced/west/nodes/v1", "it does not keep readers waiting");
}

#[test]
fn revoked_services_go_and_come_back() {
    let mut bench = Bench::new();
    bench.tell(Resource::Services, "ns/a=1 ns/b=1 done");
    bench.take(0);
    bench.written(0);
    bench.tell(Resource::Services, "ns/c=1");
    bench.core.revoke(Resource::Services);
    assert_eq!(bench.take(0), "-services/v1/west/*");
    bench.written(0);
    assert_eq!(bench.take(0), "+synced/west/services/v1", "who reads them is told that there are none");
    bench.written(0);
    bench.tell(Resource::Services, "ns/a=1 done");
    assert_eq!(bench.take(0), "+services/v1/west/ns/a", "the value is the one from before");
}

#[test]
fn what_is_of_another_cluster_of_that_name_goes_first() {
    let mut bench = Bench::new();
    bench.core.clear();
    bench.core.configure(&ClusterConfig::default());
    let mut gone = Vec::new();
    loop {
        match bench.take(0) {
            first if first.starts_with('-') => gone.push(first),
            last => break assert_eq!(last, "+cluster-config/west"),
        }
        bench.written(0);
    }
    assert_eq!(gone.len(), 7, "{gone:?}");
}

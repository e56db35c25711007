use super::*;

/// Few addresses: 10.96.0.8 to 10.96.0.14 are handed out.
const SMALL: &str = "10.96.0.0/28";

struct Bench {
    allocator: ServiceAllocator,
    now: Instant,
    seen: ServiceState,
}

fn name(text: &str) -> ServiceName {
    text.parse().unwrap()
}

fn ranges(texts: &[&str]) -> Vec<ServiceRange> {
    let range = |text: &&str| {
        let prefix: Prefix = text.parse().unwrap();
        ServiceRange::try_new(prefix, IpFamily::of(prefix.addr())).unwrap()
    };
    texts.iter().map(range).collect()
}

impl Bench {
    fn new(of: &[&str]) -> Self {
        let seen = ServiceState { cluster_id: 1, revision: 1, ranges: ranges(of), ..ServiceState::default() };
        Self { allocator: ServiceAllocator::default(), now: Instant::now(), seen }
    }

    fn add(&mut self, service: &str, families: &[IpFamily]) {
        self.seen.services.insert(name(service));
        self.seen.wanting.insert(name(service), families.to_vec());
    }

    fn remove(&mut self, service: &str) {
        self.seen.services.remove(&name(service));
        self.seen.wanting.remove(&name(service));
    }

    /// Carries out what is decided; what else is said.
    fn turn(&mut self) -> String {
        let decisions = self.allocator.plan(self.now, &self.seen);
        self.seen.revision += 1;
        let mut said = Vec::new();
        for decision in decisions {
            match &decision {
                ServiceDecision::Assign(name, ips) => drop(self.seen.assigned.insert(name.clone(), ips.clone())),
                ServiceDecision::Release(name) => drop(self.seen.assigned.remove(name)),
                _ => said.push(decision.to_string()),
            }
        }
        said.join("; ")
    }

    fn has(&self, service: &str) -> String {
        let ips = self.seen.assigned.get(&name(service)).into_iter().flatten();
        ips.map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }
}

const V4: &[IpFamily] = &[IpFamily::Ipv4];

#[test]
fn an_address_follows_from_the_name_and_no_two_services_have_one() {
    let mut bench = Bench::new(&["172.30.0.0/16", "fd00::/112"]);
    bench.add("shop/web", &IpFamily::ALL);
    assert_eq!(bench.turn(), "");
    // Written down: another release must give the same.
    assert_eq!(bench.has("shop/web"), "172.30.179.96 fd00::b360");
    for number in 0..3000 {
        bench.add(&format!("shop/web-{number}"), V4);
    }
    assert_eq!(bench.turn(), "");
    let all: BTreeSet<&IpAddr> = bench.seen.assigned.values().flatten().collect();
    assert_eq!(all.len(), 3002);
    assert_eq!(bench.turn(), "");
    assert_eq!(bench.has("shop/web"), "172.30.179.96 fd00::b360", "it keeps them");
}

#[test]
fn a_full_range_says_who_lacks_an_address() {
    let mut bench = Bench::new(&[SMALL]);
    bench.seen.written.insert("10.96.0.9".parse().unwrap());
    bench.seen.in_use.push("10.96.0.12/31".parse().unwrap());
    for service in ["a/a", "a/b", "a/c", "a/d"] {
        bench.add(service, V4);
    }
    assert_eq!(bench.turn(), "");
    let all: BTreeSet<String> = bench.seen.assigned.values().flatten().map(ToString::to_string).collect();
    assert_eq!(all.into_iter().collect::<Vec<_>>().join(" "), "10.96.0.10 10.96.0.11 10.96.0.14 10.96.0.8");
    bench.add("a/e", V4);
    bench.add("a/f", &[IpFamily::Ipv6]);
    assert_eq!(bench.turn(), "a/e lacks an IPv4 address; a/f lacks an IPv6 address");
}

#[test]
fn an_address_rests_before_another_service_gets_it() {
    let mut bench = Bench::new(&["10.96.0.0/30"]);
    bench.add("a/old", V4);
    bench.add("a/other", &[]);
    bench.turn();
    bench.remove("a/old");
    bench.add("a/new", V4);
    assert_eq!(bench.turn(), "a/new lacks an IPv4 address");
    bench.now += RELEASE_DELAY - Duration::from_secs(1);
    assert_eq!(bench.turn(), "a/new lacks an IPv4 address");
    bench.add("a/old", V4);
    bench.turn();
    assert_eq!(bench.has("a/old"), "10.96.0.2", "it is back, and the rest begins anew");
    bench.remove("a/old");
    bench.turn();
    bench.now += RELEASE_DELAY;
    bench.turn();
    assert_eq!((bench.has("a/old"), bench.turn()), (String::new(), String::new()));
    assert_eq!(bench.has("a/new"), "10.96.0.2");
}

#[test]
fn nothing_is_taken_from_a_service_that_may_only_be_unreadable() {
    let mut bench = Bench::new(&["172.30.0.0/16"]);
    bench.seen.assigned.insert(name("a/web"), vec!["172.30.200.1".parse().unwrap()]);
    let wait = |bench: &mut Bench| {
        bench.turn();
        bench.now += RELEASE_DELAY;
        bench.turn();
        bench.has("a/web")
    };
    assert_eq!(wait(&mut bench), "172.30.200.1", "the directory is empty, as one that is not mounted");
    bench.add("a/other", V4);
    bench.seen.incomplete = true;
    assert_eq!(wait(&mut bench), "172.30.200.1", "its file may be the broken one");
    bench.add("a/web", V4);
    bench.turn();
    bench.remove("a/web");
    assert_eq!(wait(&mut bench), "", "it was read, so a broken file would not have removed it");
}

#[test]
fn a_store_that_forgot_is_told_again_and_another_range_moves_nobody() {
    let mut bench = Bench::new(&["172.30.0.0/16"]);
    let odd = "172.30.200.1".parse().unwrap();
    bench.add("a/web", V4);
    bench.seen.assigned.insert(name("a/web"), vec![odd]);
    bench.turn();
    bench.seen.assigned.clear();
    bench.seen.cluster_id = 2;
    bench.turn();
    assert_eq!(bench.has("a/web"), "172.30.200.1");
    bench.seen.in_use.push("172.30.200.0/24".parse().unwrap());
    assert_eq!(bench.turn(), "a/web keeps 172.30.200.1, which a pod or a node may have", "of a node that came later");
    bench.seen.in_use.clear();
    bench.seen.ranges = ranges(&["10.96.0.0/16"]);
    assert_eq!(bench.turn(), "a/web keeps 172.30.200.1, which is outside the range");
    bench.add("a/web", &IpFamily::ALL);
    bench.seen.ranges = ranges(&["172.30.0.0/16", "fd00::/126"]);
    assert_eq!(bench.turn(), "");
    assert_eq!(bench.has("a/web"), "172.30.200.1 fd00::2", "it gets one more, and keeps the first");
}

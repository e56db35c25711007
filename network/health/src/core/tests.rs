//! Tests when nodes are probed, and which alarms follow.

use std::collections::BTreeMap;

use super::*;

/// How an address answers.
#[derive(Clone, Copy, PartialEq)]
enum Is {
    Well,
    Silent,
    /// The host answers pings, but no program listens on the port.
    WithoutAgent,
}

struct Bench {
    core: Core,
    now: Instant,
    alarms: BTreeMap<&'static str, String>,
    rows: BTreeMap<NodeKey, NodeHealth>,
    /// How each node answers: at its own address, and at its health endpoint.
    world: BTreeMap<NodeKey, (Is, Is)>,
    probes: usize,
}

fn name(name: &str) -> NodeKey {
    ("east".parse().unwrap(), name.parse().unwrap())
}

fn target(number: u8) -> Target {
    Target { host: [192, 0, 2, number].into(), endpoint: Some([10, 0, number, 254].into()) }
}

fn exchange(is: Is) -> Exchange {
    let good = Answer::Good(Duration::from_millis(1));
    let failed = Answer::Failed("Connection timed out".into());
    match is {
        Is::Well => Exchange { icmp: good.clone(), http: good },
        Is::Silent => Exchange { icmp: failed.clone(), http: failed },
        Is::WithoutAgent => Exchange { icmp: good, http: Answer::Refused },
    }
}

impl Bench {
    fn new(nodes: &[&str]) -> Self {
        let core = Core::new(name("a"), Frequency::default(), 8472);
        let (alarms, rows, world) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let mut bench = Self { core, now: Instant::now(), alarms, rows, world, probes: 0 };
        for (at, node) in (1..).zip(nodes) {
            bench.world.insert(name(node), (Is::Well, Is::Well));
            bench.core.handle_nodes(bench.now, [(name(node), Some(target(at)))].into_iter());
        }
        bench
    }

    /// Advances the time in steps of one second. Probes are answered at once.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            while let Some(effect) = self.core.poll_effect(self.now) {
                match effect {
                    Effect::Probe(probe) => {
                        self.probes += 1;
                        let (host, endpoint) = self.world[&probe.node];
                        let result = ProbeResult { host: exchange(host), endpoint: Some(exchange(endpoint)) };
                        self.core.handle_result(self.now, SystemTime::UNIX_EPOCH, &probe, result);
                    }
                    Effect::Upsert(row) => drop(self.rows.insert((row.cluster.clone(), row.name.clone()), *row)),
                    Effect::Remove(node) => drop(self.rows.remove(&node)),
                    Effect::Alarm(name, Some(message)) => drop(self.alarms.insert(name, message)),
                    Effect::Alarm(name, None) => drop(self.alarms.remove(name).expect("it was on")),
                }
            }
            self.now += Duration::from_secs(1);
        }
    }

    fn reach(&self, node: &str) -> (Reach, Option<Reach>) {
        let row = &self.rows[&name(node)];
        (row.host.reach, row.endpoint.as_ref().map(|path| path.reach))
    }
}

const UP: (Reach, Option<Reach>) = (Reach::Reachable, Some(Reach::Reachable));

#[test]
fn a_node_that_is_gone_is_an_alarm_within_half_a_minute_and_none_soon_after_it_is_back() {
    let mut bench = Bench::new(&["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"]);
    bench.pass(13);
    assert!(bench.rows.values().all(NodeHealth::is_reachable), "{:?}", bench.rows);
    bench.world.insert(name("c"), (Is::Silent, Is::Silent));
    // Here a failed probe takes no time. On a real network each of the three takes 2 s.
    bench.pass(30 - 6);
    let text = bench.alarms.remove("nodes/unreachable").expect("an alarm");
    assert!(text.starts_with("1 of 9 other nodes: no answer") && text.contains("east/c (192.0.2.3)"), "{text}");
    assert!(bench.alarms.is_empty(), "the overlay is not to blame: {:?}", bench.alarms);
    assert_eq!(bench.reach("c"), (Reach::Unreachable, Some(Reach::Unreachable)));
    assert_eq!(bench.reach("b"), UP);
    bench.alarms.insert("nodes/unreachable", text);
    bench.world.insert(name("c"), (Is::Well, Is::Well));
    bench.pass(11);
    assert!(bench.alarms.is_empty() && bench.reach("c") == UP, "{:?}", bench.alarms);
}

#[test]
fn a_blocked_tunnel_is_told_from_a_dead_node_and_from_an_agent_that_starts_anew() {
    let mut bench = Bench::new(&["a", "b"]);
    bench.pass(8);
    bench.world.insert(name("b"), (Is::Well, Is::Silent));
    bench.pass(14);
    let text = &bench.alarms["nodes/overlay"];
    assert!(text.contains("east/b (192.0.2.2); open UDP port 8472"), "{text}");
    assert_eq!((bench.alarms.len(), bench.reach("b")), (1, (Reach::Reachable, Some(Reach::Unreachable))));
    // Without an agent the health endpoint does not answer, whether the tunnel is blocked or not.
    bench.world.insert(name("b"), (Is::WithoutAgent, Is::Silent));
    bench.pass(14);
    assert!(bench.alarms.is_empty(), "{:?}", bench.alarms);
    assert_eq!(bench.reach("b"), (Reach::Reachable, Some(Reach::Unknown)));
}

#[test]
fn one_lost_probe_is_no_news_and_is_repeated_soon() {
    let mut bench = Bench::new(&["a", "b"]);
    bench.pass(8);
    bench.world.insert(name("b"), (Is::Silent, Is::Silent));
    while bench.core.nodes[&name("b")].failures[0] == 0 {
        bench.pass(1);
    }
    bench.world.insert(name("b"), (Is::Well, Is::Well));
    assert_eq!(bench.reach("b"), UP);
    bench.pass(3);
    assert_eq!(bench.core.nodes[&name("b")].failures, [0, 0]);
    assert!(bench.alarms.is_empty());
}

#[test]
fn a_node_that_is_cut_off_says_so_and_a_removed_one_is_forgotten() {
    let mut bench = Bench::new(&["a", "b", "c"]);
    for node in ["b", "c"] {
        bench.world.insert(name(node), (Is::Silent, Is::Silent));
    }
    bench.pass(20);
    let text = &bench.alarms["nodes/unreachable"];
    assert!(text.starts_with("none of the 2 other nodes answers") && text.contains("this node"), "{text}");
    bench.core.handle_nodes(bench.now, [(name("b"), None), (name("c"), None)].into_iter());
    bench.pass(1);
    assert!(bench.alarms.is_empty() && bench.rows.len() == 1, "{:?}", bench.alarms);
}

/// Probing 5,000 nodes must not open thousands of sockets at once, neither at the start nor later.
#[test]
fn probes_of_many_nodes_are_spread() {
    let mut core = Core::new(name("a"), Frequency::default(), 8472);
    let now = Instant::now();
    let nodes = (0..5000u16).map(|at| (name(&format!("n{at}")), Some(target(at as u8))));
    core.handle_nodes(now, nodes);
    let mut each = Vec::new();
    for second in 1..=42 {
        let (mut probes, now) = (Vec::new(), now + Duration::from_secs(second));
        while let Some(effect) = core.poll_effect(now) {
            if let Effect::Probe(probe) = effect {
                probes.push(probe);
            }
        }
        assert!(probes.len() <= IN_FLIGHT);
        assert!(probes.len() < IN_FLIGHT || core.poll_timeout().is_none(), "it would spin");
        each.push(probes.len());
        for probe in probes {
            let result = ProbeResult { host: exchange(Is::Well), endpoint: None };
            core.handle_result(now, SystemTime::UNIX_EPOCH, &probe, result);
        }
    }
    // About 117 probes are due per second. Those above the limit of 100 wait here until the next second; in production
    // they start as soon as other probes end.
    assert!(each.iter().all(|count| (60..=IN_FLIGHT).contains(count)), "{each:?}");
}

//! One identity more, from its labels to the changed rows of every local identity, here and in Cilium's packages.

use std::io::{BufRead, BufReader, Lines, Write};
use std::ops::Range;
use std::process::{Child, ChildStdout, Command, Stdio};

use model::{Direction, PortProto, Protocol};
use policy::{Core, Options, RowOp};
use serde_json::{Value, json};
use statedb::{Row, Writer};
use tables::{PolicyLookup, PolicyMapRow};

use crate::shape::{IDENTITIES, Shape, aggregates, id, ports};
use crate::to_kernel::Manifests;
use crate::{cpu_time, figure};

/// Identities are added in rounds, by both in turn, so that what else the machine does meets both. The first is not timed.
const ROUNDS: usize = 6;
const EACH_ROUND: usize = 80;

pub(crate) fn run() {
    let narrow = Shape { policies: 1000, local: 20, namespaces: 1, broad: false };
    compare("broad selectors", Shape { broad: true, ..narrow }, Some(20.0));
    compare("narrow selectors", narrow, Some(5.0));
    // Cilium tries only the selectors of an identity's own namespace.
    compare("narrow selectors in 20 namespaces", Shape { namespaces: 20, ..narrow }, None);
}

fn compare(name: &str, shape: Shape, aim: Option<f64>) {
    let (mut ours, mut cilium) = (Ours::load(shape), Cilium::load(shape));
    let mut ratios = Vec::new();
    for round in 0..ROUNDS {
        let first = IDENTITIES + round * EACH_ROUND;
        let new = first..first + EACH_ROUND;
        let (our_time, their_time) = (ours.add(shape, new.clone()), cilium.add(shape, new.clone()));
        let packets = packets(shape, new.chain((round..IDENTITIES).step_by(997)));
        let allowed = ours.judge(&packets);
        assert!(allowed == cilium.judge(&packets), "{name}: the verdicts differ");
        assert!(allowed.contains(&true) && allowed.contains(&false));
        ratios.extend((round > 0).then_some((their_time / our_time, our_time, their_time)));
    }
    ratios.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (ratio, our_time, their_time) = ratios[ratios.len() / 2];
    let each = |seconds: f64| seconds * 1e6 / EACH_ROUND as f64;
    figure(&format!("one identity more, {name}"), each(our_time), "µs of CPU", None);
    figure(&format!("one identity more, {name}, Cilium"), each(their_time), "µs of CPU", None);
    figure(&format!("one identity more, {name}, Cilium's time over ours"), ratio, "x", aim);
}

/// Local identity, peer and port: from each peer to every local identity, on the ports that may be open and on another.
fn packets(shape: Shape, peers: impl Iterator<Item = usize>) -> Vec<(usize, usize, u16)> {
    let tried = |peer: usize| [ports(peer % shape.policies), ports(peer % shape.policies + 1)].concat();
    peers
        .flat_map(|peer| {
            (0..shape.local).flat_map(move |local| tried(peer).into_iter().map(move |port| (local, peer, port)))
        })
        .collect()
}

struct Ours {
    core: Core,
    rows: Writer<PolicyMapRow>,
}

impl Ours {
    fn load(shape: Shape) -> Self {
        let mut manifests = Manifests::write(shape);
        manifests.read_all();
        let mut core = Core::new(Options::new("east", aggregates()));
        for (number, labels) in (0..IDENTITIES).map(|number| shape.identity(number)) {
            core.handle_identity(number, labels);
        }
        for row in manifests.rules.snapshot().iter() {
            core.handle_rule(row.key(), Some(row.rule.clone()));
        }
        for (number, labels) in (0..shape.local).map(|number| shape.identity(number)) {
            core.handle_local(number, Some(labels));
        }
        let ops = core.resolve();
        let ours = Self { core, rows: statedb::table().0 };
        ours.store(ops);
        ours
    }

    /// Returns the seconds that it took.
    fn add(&mut self, shape: Shape, numbers: Range<usize>) -> f64 {
        let identities: Vec<_> = numbers.map(|number| shape.identity(number)).collect();
        let began = cpu_time();
        let one = |(number, labels)| {
            self.core.handle_identity(number, labels);
            self.core.resolve()
        };
        let ops: Vec<RowOp> = identities.into_iter().flat_map(one).collect();
        let took = cpu_time() - began;
        self.store(ops);
        took.as_secs_f64()
    }

    fn store(&self, ops: Vec<RowOp>) {
        self.rows.write(|txn| {
            for op in ops {
                match op {
                    RowOp::Upsert(row) => drop(txn.upsert(row)),
                    RowOp::Delete(key) => drop(txn.delete(&key)),
                }
            }
        });
    }

    fn judge(&self, packets: &[(usize, usize, u16)]) -> Vec<bool> {
        let rows = self.rows.reader().snapshot();
        let lookup = PolicyLookup::new(&rows, aggregates());
        let row = |&(local, peer, port)| {
            lookup.row(id(local), Direction::Ingress, id(peer), PortProto::new(port, Protocol::Tcp))
        };
        packets.iter().map(|packet| row(packet).is_some()).collect()
    }
}

/// The part `selectors` of `tests/interop/cilium-kvstore`.
struct Cilium {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Cilium {
    fn load(shape: Shape) -> Self {
        let mut command =
            Command::new(std::env::var_os("CAUSEWAY_BENCH_CILIUM").expect("run by cargo xtask bench policy"));
        command.args(["selectors", "-cluster", "east", "-id", "1"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "end");
        let mut cilium = Self { child, lines };
        let local: Vec<u32> = (0..shape.local).map(|number| id(number).get()).collect();
        let policies: Value = (0..shape.policies).map(|number| shape.policy(number, ports(number))).collect();
        cilium.ask(
            "load",
            &json!({"identities": identities(shape, 0..IDENTITIES), "local": local, "policies": policies}),
        );
        cilium
    }

    fn add(&mut self, shape: Shape, numbers: Range<usize>) -> f64 {
        self.ask("add", &json!({"identities": identities(shape, numbers)})).parse().unwrap()
    }

    fn judge(&mut self, packets: &[(usize, usize, u16)]) -> Vec<bool> {
        let packets: Value =
            packets.iter().map(|(local, peer, port)| json!([id(*local).get(), id(*peer).get(), port])).collect();
        self.ask("judge", &json!({"packets": packets})).chars().map(|verdict| verdict == 'a').collect()
    }

    /// The answer's only line, without its first word.
    fn ask(&mut self, verb: &str, input: &Value) -> String {
        self.child.stdin.as_mut().unwrap().write_all(format!("{verb} {input}\n").as_bytes()).unwrap();
        let answer: Vec<String> = self.lines.by_ref().map(Result::unwrap).take_while(|line| line != "end").collect();
        assert!(answer.len() == 1 && !answer[0].starts_with("error"), "Cilium says {answer:?}");
        answer[0].split_once(' ').unwrap().1.to_owned()
    }
}

impl Drop for Cilium {
    fn drop(&mut self) {
        drop((self.child.kill(), self.child.wait()));
    }
}

fn identities(shape: Shape, numbers: Range<usize>) -> Value {
    numbers.map(|number| (id(number).to_string(), shape.labels(number))).collect()
}

//! Cilium 1.20.2's policy packages as an evaluator: the part `policy` of `tests/interop/cilium-kvstore`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

use crate::case::{CLUSTER, Case, NODE, RESERVED, Sides, Verdict};

/// What Cilium logs about input that is meant so: ICMP type 0 is no port, a subject may name a namespace, and a
/// range may be in two groups.
const EXPECTED: [&str; 3] = ["invalid key for Lookup", "illegal namespace match", "conflicting label for prefix"];

pub(crate) struct Cilium {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

#[derive(Default)]
pub(crate) struct Answer {
    /// The positions of the objects that it refuses.
    pub(crate) refused: BTreeSet<usize>,
    /// A redirect to the HTTP proxy counts as allowed.
    pub(crate) verdicts: Vec<Sides>,
}

impl Cilium {
    /// Starts the peer, or says that the test leaves it out.
    pub(crate) fn start(test: &str) -> Option<Self> {
        let program = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("peers/interop-cilium");
        if !program.exists() {
            assert!(
                std::env::var_os("CI").is_none(),
                "no target/peers/interop-cilium, and in CI nothing may be skipped"
            );
            println!("SKIP {test}: no target/peers/interop-cilium (cargo xtask test --peers builds it, with Go)");
            return None;
        }
        let mut command = Command::new(program);
        command.args(["policy", "-cluster", CLUSTER, "-id", "1"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut cilium = Self { child, lines };
        cilium.answer();
        Some(cilium)
    }

    pub(crate) fn judge(&mut self, case: &Case) -> Answer {
        let flows = case.flows.iter();
        let question = json!({
            "node": NODE, "defaultLocalCluster": case.default_local_cluster, "enablePolicy": case.enable_policy,
            "allowLocalhost": case.allow_localhost, "objects": case.objects, "names": case.names,
            "reserved": BTreeMap::from(RESERVED.map(|(address, identity, _)| (address, identity))),
            "flows": flows.map(|f| json!({"from": f.from, "to": f.to, "protocol": f.protocol, "port": f.port})).collect::<Value>(),
        });
        self.child.stdin.as_mut().unwrap().write_all(format!("judge {question}\n").as_bytes()).unwrap();
        let answer = self.answer();
        assert_eq!(answer.verdicts.len(), case.flows.len());
        answer
    }

    fn answer(&mut self) -> Answer {
        let mut answer = Answer::default();
        loop {
            let line = self.lines.next().expect("Cilium's peer has ended").unwrap();
            match line.split_once(' ') {
                None if line == "end" => return answer,
                Some(("refused", rest)) => {
                    answer.refused.insert(rest.split(' ').next().unwrap().parse().unwrap());
                }
                Some(("verdicts", letters)) => {
                    answer.verdicts = letters.as_bytes().chunks(2).map(|two| [two[0], two[1]].map(verdict)).collect();
                }
                Some(("complaint", what)) if EXPECTED.iter().any(|expected| what.contains(expected)) => {}
                _ => panic!("Cilium says: {line}"),
            }
        }
    }
}

impl Drop for Cilium {
    fn drop(&mut self) {
        drop((self.child.kill(), self.child.wait()));
    }
}

fn verdict(letter: u8) -> Verdict {
    match letter {
        b'-' => Verdict::Elsewhere,
        b'a' | b'h' => Verdict::Allowed,
        b'r' => Verdict::Dns,
        b'd' => Verdict::Closed,
        b'x' => Verdict::Denied,
        _ => panic!("Cilium's verdict {:?} is unknown", char::from(letter)),
    }
}

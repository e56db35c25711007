//! What one changed object costs among a hundred and among 50,000: its own rows alone. `cargo bench -p k8s --bench objects`.
//!
//! A file an object, read by its name as its event tells it. The file system is part of it; what waits for the event is not.

#![expect(clippy::unwrap_used, reason = "a benchmark")]

use std::fs;
use std::path::PathBuf;

use k8s::{Follower, ParseOptions, Tables};
use nix::time::{ClockId, clock_gettime};
use runtime::Changed;
use statedb::table;

const FEW: usize = 100;
const MANY: usize = 50_000;
const CHANGES: usize = 2_000;

fn main() {
    let folder = tempfile::tempdir().unwrap();
    // In turns: what the machine does meanwhile meets both.
    let mut few = Bench::new(folder.path().join("few"), FEW);
    let mut many = Bench::new(folder.path().join("many"), MANY);
    for round in 0..CHANGES {
        few.change(round);
        many.change(round);
    }
    let (few, many) = (median(few.costs), median(many.costs));
    println!(r#"{{"name":"one changed object among {FEW}","value":{few},"unit":"ns"}}"#);
    println!(r#"{{"name":"one changed object among {MANY}","value":{many},"unit":"ns"}}"#);
    #[expect(clippy::cast_precision_loss, reason = "nanoseconds of a call")]
    let ratio = many as f64 / few as f64;
    println!(r#"{{"name":"one changed object, {MANY} to {FEW}","value":{ratio:.2},"unit":"x","aim":1.2}}"#);
}

struct Bench {
    folder: PathBuf,
    objects: usize,
    follower: Follower,
    costs: Vec<u64>,
}

impl Bench {
    fn new(folder: PathBuf, objects: usize) -> Self {
        fs::create_dir(&folder).unwrap();
        let tables = Tables {
            nodes: table().0,
            pods: table().0,
            namespaces: table().0,
            ip_pools: table().0,
            traffic_objects: table().0,
            routing_objects: table().0,
            services: table().0,
            backends: table().0,
            rules: table().0,
            refused_policies: table().0,
            verdicts: None,
            mesh_objects: table().0,
            alarms: table().0,
        };
        let options = ParseOptions { derive_services: true, serves_outside: false, ..ParseOptions::new("east") };
        let follower = Follower::new(folder.clone(), None, options, tables);
        let mut bench = Self { folder, objects, follower, costs: Vec::new() };
        for number in 0..objects {
            bench.write(number, 0);
        }
        assert!(bench.follower.look(&Changed::Anything));
        bench
    }

    fn write(&self, number: usize, round: usize) {
        let text = format!(
            "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {{name: p{number}, namespace: shop}}\nspec:\n  \
             endpointSelector: {{matchLabels: {{app: a{number}}}}}\n  ingress:\n  - fromEndpoints:\n    - matchLabels: {{app: b{round}}}\n"
        );
        fs::write(self.path(number), text).unwrap();
    }

    fn path(&self, number: usize) -> PathBuf {
        self.folder.join(format!("p{number}.yaml"))
    }

    fn change(&mut self, round: usize) {
        // An odd factor visits files far apart.
        let number = round * 7_919 % self.objects;
        self.write(number, round + 1);
        let changed = Changed::Files([self.path(number)].into());
        let start = on_cpu();
        assert!(self.follower.look(&changed));
        self.costs.push(on_cpu() - start);
    }
}

fn median(mut costs: Vec<u64>) -> u64 {
    costs.sort_unstable();
    costs[costs.len() / 2]
}

/// Nanoseconds that this thread has been on a core: what else runs on the machine does not count.
fn on_cpu() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap();
    u64::try_from(time.tv_sec() * 1_000_000_000 + time.tv_nsec()).unwrap()
}

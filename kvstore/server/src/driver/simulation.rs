//! Whole clusters on a virtual clock, network and disk. Core, log and recovery are the server's own; a seed decides the rest.
//!
//! `CAUSEWAY_SIMULATION_SEEDS=FIRST..END` runs other seeds than the usual ones.

mod checks;
mod clients;
mod faults;
mod machine;
mod world;

use std::{collections::BTreeMap, ops::Range, panic::AssertUnwindSafe};

use world::World;

/// What every set of seeds must have reached, or its passing would say little.
const REACHED: [&str; 11] = [
    "snapshot installed",
    "log truncated",
    "member promoted",
    "member removed",
    "removed member stopped",
    "lease ended",
    "lease renewed",
    "user deleted",
    "user refused",
    "lost data noticed",
    "power cut in a write",
];

fn run(seeds: Range<u64>) -> BTreeMap<&'static str, u64> {
    let mut reached = BTreeMap::new();
    for seed in seeds {
        let mut world = World::new(seed);
        let outcome = std::panic::catch_unwind(AssertUnwindSafe(|| world.run()));
        if let Err(failure) = outcome.unwrap_or_else(|_| Err("no-panic: see above".to_owned())) {
            let command = format!(
                "CAUSEWAY_SIMULATION_SEEDS={seed}..{} cargo test -p kvstore-server --lib simulation::seeds",
                seed + 1
            );
            panic!("{}\nseed {seed} fails the check {failure}\nagain: {command}", world.story.join("\n"));
        }
        world.reached.iter().for_each(|(what, count)| *reached.entry(*what).or_default() += count);
    }
    reached
}

#[test]
fn seeds_pass_every_check() {
    let given = std::env::var("CAUSEWAY_SIMULATION_SEEDS").ok();
    let seeds = given.as_deref().unwrap_or("0..200").split_once("..").expect("seeds are FIRST..END");
    let seeds: Range<u64> = seeds.0.parse().unwrap()..seeds.1.parse().unwrap();
    let reached = run(seeds.clone());
    println!("{reached:#?}");
    for what in REACHED.iter().filter(|_| seeds.end - seeds.start >= 100) {
        assert!(reached.contains_key(what), "no seed has reached: {what}");
    }
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let course = || {
        let mut world = World::new(7);
        world.run().unwrap();
        (world.story, format!("{:?}", world.history.calls))
    };
    assert!(course() == course());
}

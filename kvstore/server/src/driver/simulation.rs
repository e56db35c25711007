//! Whole clusters on a virtual clock, network and disk. Core, log and recovery are the server's own; a seed decides the rest.
//!
//! `CAUSEWAY_SIMULATION_SEEDS=FIRST..END` runs other seeds than the usual ones.

mod checks;
mod clients;
mod faults;
mod machine;
mod old_disks;
mod world;

use std::{collections::BTreeMap, ops::Range, panic::AssertUnwindSafe};

use world::{Verdict, World};

/// What every set of seeds must have reached, or its passing would say little.
const REACHED: [&str; 12] = [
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
    "write waits for room",
];

/// Runs the usual seeds, or those of the environment. `test` is the caller's name.
fn run(test: &str, usual: &str, course: fn(&mut World) -> Verdict, must_reach: &[&str]) {
    let given = std::env::var("CAUSEWAY_SIMULATION_SEEDS").ok();
    let (first, end) = given.as_deref().unwrap_or(usual).split_once("..").expect("seeds are FIRST..END");
    let seeds: Range<u64> = first.parse().unwrap()..end.parse().unwrap();
    let mut reached = BTreeMap::<_, u64>::new();
    for seed in seeds.clone() {
        let mut world = World::new(seed);
        let outcome = std::panic::catch_unwind(AssertUnwindSafe(|| course(&mut world)));
        if let Err(failure) = outcome.unwrap_or_else(|_| Err("no-panic: see above".to_owned())) {
            let command = format!(
                "CAUSEWAY_SIMULATION_SEEDS={seed}..{} cargo test -p kvstore-server --lib simulation::{test}",
                seed + 1
            );
            panic!("{}\nseed {seed} fails the check {failure}\nagain: {command}", world.story.join("\n"));
        }
        world.reached.iter().for_each(|(what, count)| *reached.entry(*what).or_default() += count);
    }
    println!("{reached:#?}");
    for what in must_reach.iter().filter(|_| seeds.end - seeds.start >= 100) {
        assert!(reached.contains_key(what), "no seed has reached: {what}");
    }
}

#[test]
fn seeds_pass_every_check() {
    run("seeds", "0..200", World::run, &REACHED);
}

#[test]
fn old_and_empty_disks_leave_one_history() {
    run("old", "0..100", World::run_with_old_disks, &["lost data noticed", "other history noticed"]);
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

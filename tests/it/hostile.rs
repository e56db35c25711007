//! Twenty ways in which a remote cluster, a user, a host, a pod or a file can misbehave, in five variants each. Each variant
//! must be contained, and be named in a status and in a metric. docs/trust.md lists them.
//!
//! ```text
//!   a mock store for each variant ──┬──> the agent of east <── west, which is honest
//!   users, a pod ──────────────────>└──> the API server of east, with its mirror
//! ```
//! Every mock begins as an honest cluster whose address must arrive, so a link that is down cannot pass for a refusal.

mod checks;
mod claims;
mod clients;
mod delay;
mod files;
mod floods;
mod mock_store;
mod remote;
mod scene;
mod values;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testbed::wait_until;

use self::checks::{Checks, Page, Pages};
use self::remote::Remote;
use self::scene::Scene;

/// Time limit for all variants of a round to show.
const SHOWN: Duration = Duration::from_secs(25);

/// The same for a variant that is checked by itself.
const AT_ONCE: Duration = Duration::from_secs(8);

/// Rows that run together. A10 counts writes and A8 memory, and A17 changes the node by which others are judged.
const ROUNDS: [&[u8]; 3] = [&[10], &[18, 1, 2, 3, 4, 5, 6, 7, 9, 11, 12, 13, 14, 19, 20, 15, 16], &[17, 8]];

/// One way to misbehave. It gets a cluster of its own, and returns what must come of it.
type Variant = (&'static str, Place, fn(&Scene, &Remote) -> Result<Checks>);

/// The number of a row, and its variants.
type Row = (u8, [Variant; 5]);

/// Where a variant acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// In the store of a cluster that is connected.
    Store,
    /// In the directory of client files.
    File,
    /// As a user of our API server, or as a host of our cluster. These are checked at once: a status shows only the last one.
    Client,
    /// In a pod of ours.
    Pod,
}

fn rows() -> Vec<Row> {
    [&claims::ROWS[..], &floods::ROWS, &values::ROWS, &files::ROWS, &clients::ROWS].concat()
}

#[test]
fn every_row_has_five_variants_and_a_line_in_the_manual() {
    let rows = rows();
    let sorted = |mut numbers: Vec<u8>| {
        numbers.sort_unstable();
        numbers
    };
    let all: Vec<u8> = (1..=20).collect();
    assert_eq!((sorted(rows.iter().map(|row| row.0).collect()), sorted(ROUNDS.concat())), (all.clone(), all));
    let names: BTreeSet<_> =
        rows.iter().flat_map(|(row, variants)| variants.map(|variant| (*row, variant.0))).collect();
    assert_eq!(names.len(), 100);
    for (row, _) in rows {
        assert!(include_str!("../../docs/trust.md").contains(&format!("\n| A{row} |")), "docs/trust.md lacks A{row}");
    }
}

#[test]
fn a_hundred_attacks_are_contained_and_named() {
    let Some(_machine) = crate::lock_machine("hostile") else { return };
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let scene = Scene::start(folder.path()).expect("the mesh comes up");
    let flow = scene.flow().expect("traffic to the honest cluster");
    // First, because the mirror's store has work for minutes after a million keys have left it.
    delay::measure(&scene).unwrap_or_else(|error| panic!("{error:#}"));
    let mut contained = 0;
    for numbers in ROUNDS {
        let (started, before) = (Instant::now(), scene.peak_memory().unwrap());
        contained += run(&scene, numbers).unwrap_or_else(|error| panic!("{error:#}"));
        let peak = scene.peak_memory().unwrap();
        println!(
            "{:.1} s; peak MiB of agent and mirror: {before:?} before, {peak:?} after",
            started.elapsed().as_secs_f64()
        );
        assert!(peak.iter().all(|peak| *peak < scene.memory_limit()), "more than {} MiB", scene.memory_limit());
    }
    assert_eq!(contained, 100);
    flow.stop().unwrap().check_all_delivered().expect("traffic to the honest cluster goes on");
}

/// Runs the variants of these rows, and returns how many they were.
fn run(scene: &Scene, numbers: &[u8]) -> Result<usize> {
    let rows = rows();
    let mut variants = Vec::new();
    for (row, five) in numbers.iter().flat_map(|number| rows.iter().find(|row| row.0 == *number)) {
        for (index, variant) in (1..).zip(five) {
            let remote = scene.remote(&format!("a{row}-{index}"))?;
            variants.push((format!("A{row}.{index} {}", variant.0), variant, remote));
        }
    }
    scene.connect(variants.iter().filter(|(_, variant, _)| variant.1 == Place::Store).map(|(.., remote)| remote))?;
    let own = scene.own_entries(&mut Pages::new(scene))?;
    let (mut open, mut failed) = (Vec::new(), Vec::new());
    for (name, (_, place, attack), remote) in &variants {
        let begun = attack(scene, remote).and_then(Checks::complete).and_then(|checks| {
            if *place == Place::Client {
                wait_until("it is contained and named", AT_ONCE, || checks.verify(&mut Pages::new(scene)))?;
                println!("contained: {name}");
            } else {
                open.push((name, checks, remote, false));
            }
            Ok(())
        });
        failed.extend(begun.err().map(|error| format!("{name}: {error:#}")));
    }
    let waited = wait_until("every variant is contained and named", scene.patience(SHOWN), || {
        std::thread::sleep(Duration::from_millis(500));
        let (mut pages, mut failures) = (Pages::new(scene), Vec::new());
        // Twice in a row, so that what is absent was not merely late.
        open.retain_mut(|(name, checks, remote, held)| {
            let result = checks.verify(&mut pages);
            let is_done = std::mem::replace(held, result.is_ok()) && result.is_ok();
            failures.extend(result.err().map(|error| format!("{name}: {error:#}")));
            if is_done {
                remote.rest();
                println!("contained: {name}");
            }
            !is_done
        });
        ensure!(open.is_empty(), "{}", failures.join("\n"));
        Ok(())
    });
    failed.extend(waited.err().map(|error| format!("{error:#}")));
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    let mut pages = Pages::new(scene);
    let now = scene.own_entries(&mut pages)?;
    ensure!(now == own, "the kernel's entries of east and west were\n{own:#?}\nand are\n{now:#?}");
    ensure!(pages.get(&Page::AgentStatus)?.contains("west: ready"), "west is no longer ready");
    scene.disconnect_all()?;
    Ok(variants.len())
}

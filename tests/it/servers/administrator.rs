//! An administrator who is unlucky and types commands in any order, and then follows `docs/store-members.md`.
//!
//! A seed chooses each sequence. All begin with three servers in sync, so a seed that has failed can run alone:
//! `CAUSEWAY_TEST_SEEDS=FIRST..END`.

mod checks;
mod mishaps;
mod repair;
mod site;

use anyhow::{Context, Result};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use self::mishaps::Mishap;
use self::site::{SERVERS, Site};
use super::{begin, grow, start};
use crate::hosts::Hosts;
use crate::hosts::steps::on_hosts;

#[test]
fn any_order_of_mishaps_and_commands_ends_in_one_history() {
    on_hosts(start)
        .stage("disks", site::prepare)
        .stage("a cluster", begin)
        .stage("three servers", grow)
        .stage("sequences", play_all)
        .run();
}

fn play_all(hosts: &Hosts) -> Result<()> {
    // --long: more sequences.
    let usual = if crate::is_long() { "0..20" } else { "0..2" };
    let seeds = std::env::var("CAUSEWAY_TEST_SEEDS").unwrap_or_else(|_| usual.to_owned());
    let (first, end) = seeds.split_once("..").context("the seeds are FIRST..END")?;
    let mut site = Site::new(hosts)?;
    (first.parse()?..end.parse()?).try_for_each(|seed| play(&mut site, seed).with_context(|| format!("seed {seed}")))
}

fn play(site: &mut Site<'_>, seed: u64) -> Result<()> {
    let (mut random, began) = (SmallRng::seed_from_u64(seed), std::time::Instant::now());
    site.begin_sequence()?;
    for _ in 0..random.random_range(2..=4) {
        let (mishap, server) = (Mishap::draw(&mut random), random.random_range(0..SERVERS.len()));
        println!("seed {seed}: {mishap:?} on {}", SERVERS[server]);
        mishap.strike(site, server)?;
        site.write(random.random_range(0..SERVERS.len()))?;
    }
    site.restart_hosts()?;
    checks::no_status_lies(site)?;
    repair::by_the_manual(site)?;
    checks::all_is_well(site)?;
    println!("seed {seed}: passed in {:.0?}", began.elapsed());
    Ok(())
}

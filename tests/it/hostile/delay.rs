//! Measures what three misbehaving clusters cost: the delay of the honest cluster's addresses, and CPU time.
//!
//! Calm and loaded rounds take turns, so that other work on the machine weighs on both alike.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::latency::Way;
use testbed::demo::percentiles;
use testbed::wait_until;

use super::checks::Pages;
use super::remote::IPS;
use super::scene::Scene;
use super::{SHOWN, floods, values};

/// Pause between two samples, so that they cover all of a round.
const PAUSE: Duration = Duration::from_millis(20);
/// The fewest changes a second at which a round counts as loaded.
const LEAST_RATE: f64 = 0.95 * floods::CHANGES_PER_SEC as f64;
/// By how much the load may slow the fastest tenth of the samples. Those have hardly waited for a CPU, so they show the
/// product's own work even in a debug build, where the ratio is about 1.3.
const MOST_FOR_FASTEST: f64 = 1.6;

#[derive(Default)]
struct Measured {
    /// The median of each round.
    medians: Vec<Duration>,
    /// The tenth percentile of each round.
    fastest: Vec<Duration>,
    all: Vec<Duration>,
    /// Of the agent and of the API server, in hundredths of a second.
    ticks: [u64; 2],
    time: Duration,
}

pub(super) fn measure(scene: &Scene) -> Result<()> {
    let (rounds, length) = if scene.is_long { (7, Duration::from_secs(10)) } else { (5, Duration::from_millis(1200)) };
    let (mut calm, mut loaded) = (Measured::default(), Measured::default());
    let mut written = 0;
    for round in 0..rounds {
        calm.sample(scene, |time| time >= length)?;
        let remote = |name: &str| scene.remote(&format!("{name}-{round}"));
        let remotes = [remote("keys")?, remote("value")?, remote("changes")?];
        scene.connect(remotes.iter())?;
        let [keys, value, changes] = &remotes;
        let (churn, count) = floods::churn(scene, changes);
        let checks = [floods::ten_million_addresses(keys, true), values::huge_value(value), churn];
        wait_until("the limits apply", SHOWN, || {
            let mut pages = Pages::new(scene);
            checks.iter().try_for_each(|checks| checks.verify(&mut pages))
        })?;
        let before = count.load(Ordering::Relaxed);
        // The writer makes up for a pause of the mocks' thread, and the round waits for that.
        let has_caught_up = |time: Duration| {
            let due = floods::CHANGES_PER_SEC as f64 * time.as_secs_f64();
            (count.load(Ordering::Relaxed) - before) as f64 >= 0.98 * due
        };
        loaded.sample(scene, |time| time >= length && (has_caught_up(time) || time >= 5 * length))?;
        written += count.load(Ordering::Relaxed) - before;
        changes.rest();
        scene.disconnect_all()?;
    }
    let ratio = median_ratio(&loaded.medians, &calm.medians);
    let of_fastest = median_ratio(&loaded.fastest, &calm.fastest);
    let rate = written as f64 / loaded.time.as_secs_f64();
    println!("calm: {calm}\nloaded: {loaded}; {rate:.0} changes a second");
    println!("median ratio {ratio:.2}, and {of_fastest:.2} for the fastest tenth");
    ensure!(rate >= LEAST_RATE, "the cluster made only {rate:.0} changes a second");
    // The manual's figure is that of a release build. A debug build spends most of two cores on the flood, and has about 1.4.
    let most = if scene.is_long { 1.2 } else { 2.0 };
    ensure!(ratio <= most, "the honest cluster's addresses take {ratio:.2} times as long");
    ensure!(of_fastest <= MOST_FOR_FASTEST, "even its fastest addresses take {of_fastest:.2} times as long");
    ensure!(!scene.is_long || loaded.shares().iter().all(|share| *share < 50.0), "more than half a core is used");
    Ok(())
}

/// The median, over the rounds, of the ratio of a loaded round to the calm one before it.
fn median_ratio(loaded: &[Duration], calm: &[Duration]) -> f64 {
    let mut ratios: Vec<f64> = loaded.iter().zip(calm).map(|(loaded, calm)| loaded.div_duration_f64(*calm)).collect();
    ratios.sort_by(f64::total_cmp);
    ratios[ratios.len() / 2]
}

/// From the store of west to the kernel of east.
pub(super) fn honest_way(scene: &Scene) -> Result<Way<'_>> {
    let (store, server) = (&scene.mesh.stores["west"], scene.mesh.pod("server")?.ipv4);
    let row: Value =
        serde_json::from_str(&store.etcdctl(&["get", "--print-value-only", &format!("{IPS}{server}")])?)?;
    let identity = row["ID"].as_u64().context("the server's identity")?.try_into()?;
    Ok(Way { store, from: &scene.west.nodes[0], to: scene.victim(), identity })
}

// === impl Measured ===

impl Measured {
    fn sample(&mut self, scene: &Scene, is_over: impl Fn(Duration) -> bool) -> Result<()> {
        let way = honest_way(scene)?;
        let ticks =
            || anyhow::Ok([scene.mesh.agents[&scene.victim().name].cpu_ticks()?, scene.api_server.cpu_ticks()?]);
        let (before, started, mut samples) = (ticks()?, Instant::now(), Vec::new());
        while !is_over(started.elapsed()) {
            // The first one includes the connection.
            samples.extend(way.measured(3)?.0.into_iter().skip(1));
            std::thread::sleep(PAUSE);
        }
        for ((sum, now), before) in self.ticks.iter_mut().zip(ticks()?).zip(before) {
            *sum += now - before;
        }
        self.time += started.elapsed();
        samples.sort_unstable();
        self.medians.push(percentiles(samples.clone()).0);
        self.fastest.push(samples[samples.len() / 10]);
        self.all.extend(samples);
        Ok(())
    }

    /// In percent of a core.
    fn shares(&self) -> [f64; 2] {
        self.ticks.map(|ticks| ticks as f64 / self.time.as_secs_f64())
    }
}

impl std::fmt::Display for Measured {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ((median, high), [agent, mirror]) = (percentiles(self.all.clone()), self.shares());
        write!(
            f,
            "{} samples, p50 {median:.2?}, p99 {high:.2?}; CPU {agent:.0} % of the agent, {mirror:.0} % of the mirror",
            self.all.len()
        )
    }
}

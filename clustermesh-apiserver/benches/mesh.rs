//! Compares our kvstoremesh with Cilium's: 255 clusters of 1,000 entries each are mirrored from one etcd into another,
//! over TLS and with the users of a mesh.
//!
//! The source is a mirror itself, because only a mirror has all clusters in one store. Each run writes into a new etcd,
//! and measures the time until the last canary is written, the resources that the process has used by then, and the lag
//! of later changes. Before any result counts, the copies are compared key by key.
//! `cargo xtask bench mesh` runs it; `CAUSEWAY_BENCH_PAIRS` sets the number of pairs. With
//! `CAUSEWAY_BENCH_ROWS=instructions` it only counts those of our mirror's start.

#[path = "mesh/changes.rs"]
mod changes;
#[path = "mesh/content.rs"]
mod content;
#[path = "mesh/mirror.rs"]
mod mirror;
#[path = "../../kvstore/server/benches/store/report.rs"]
mod report;
#[path = "../../agent/benches/control/server.rs"]
mod server;
#[path = "mesh/store.rs"]
mod store;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kvstore::Leases;

use mirror::{Limits, Mirror, Side};
use report::{compare, median, pairs};
use store::{Certificates, Store};

/// Each pair takes minutes, because one of the mirrors writes the 1,000 keys of each cluster one by one.
const PAIRS: usize = 3;

/// The results of one run.
#[derive(Debug, Clone, Copy)]
struct Run {
    /// Seconds until all clusters were mirrored.
    seconds: f64,
    /// Seconds of CPU used until then.
    cpu: f64,
    /// Anonymous memory some time later, in megabytes.
    memory: f64,
    /// Milliseconds from a put at the source to its event at the copy: the median and the 99th percentile.
    lag: (f64, f64),
    /// Seconds of CPU for 1,000 changes.
    change: f64,
    /// The same as `lag` without a mirror between the stores. Measured only in runs of our mirror.
    stores: Option<(f64, f64)>,
}

/// The store that is mirrored, and the certificates of its users.
struct Source {
    certificates: Certificates,
    store: Store,
    leases: Arc<Leases>,
}

fn main() -> Result<()> {
    let certificates = Certificates::new()?;
    let store = Store::start(&certificates)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        let client = store.client().await?;
        content::fill(&client).await?;
        eprintln!("{} clusters of {} entries are in etcd", content::CLUSTERS, content::ENTRIES);
        let source = Source { certificates, store, leases: Leases::new(client, kvstore::KEY_LEASE_TTL) };
        if std::env::var("CAUSEWAY_BENCH_ROWS").is_ok_and(|rows| rows == "instructions") {
            return count_instructions(&source).await;
        }
        // Runs with a rate limit are all alike, so one pair is enough.
        for (limits, pairs) in [(Limits::Lifted, pairs().min(PAIRS)), (Limits::Chart, 1)] {
            let mut values = Vec::new();
            for pair in 0..pairs {
                let sides = if pair % 2 == 0 { [Side::Cilium, Side::Ours] } else { [Side::Ours, Side::Cilium] };
                let mut found = [None; 2];
                for side in sides {
                    let run = run(&source, side, limits).await?;
                    eprintln!("{side:?}, {limits:?}: {run:.3?}");
                    found[side as usize] = Some(run);
                }
                values.extend(found[0].zip(found[1]));
            }
            compare_all(limits, &values)?;
        }
        Ok(())
    })
}

async fn count_instructions(Source { certificates, store, leases }: &Source) -> Result<()> {
    leases.put(wire::heartbeat::KEY.into(), "now".into()).await?;
    let own = tokio::task::block_in_place(|| Store::start(certificates))?;
    let (there, copy) = (store.client().await?, own.client().await?);
    let mirror = Mirror::start(Side::Counted, Limits::Lifted, certificates, store, &own)?;
    mirror.until_synced(&copy).await?;
    let instructions = tokio::task::block_in_place(|| mirror.instructions())?;
    content::check(&there, &copy).await?;
    let entries = f64::from(content::CLUSTERS) * f64::from(content::ENTRIES);
    report::line("the mirror's start, for each entry of 255 clusters", instructions / entries, "instructions", None);
    Ok(())
}

/// Compares all runs. The aims apply only to runs without rate limits.
fn compare_all(limits: Limits, values: &[(Run, Run)]) -> Result<()> {
    let row = |name: &str, unit: &str, aim: Option<f64>, part: fn(&Run) -> f64| {
        let values: Vec<_> = values.iter().map(|(peer, ours)| (part(peer), part(ours))).collect();
        compare(&format!("{limits}, {name}"), unit, aim.filter(|_| limits == Limits::Lifted), &values)
    };
    row("from the start until 255 clusters are mirrored", "s", Some(1.0 / 3.0), |run| run.seconds)?;
    row("CPU of the mirror until then", "s", None, |run| run.cpu)?;
    row("anonymous memory of the mirror", "MB", Some(1.0 / 3.0), |run| run.memory)?;
    row("a change, p50", "ms", None, |run| run.lag.0)?;
    row("a change, p99", "ms", Some(0.5), |run| run.lag.1)?;
    row("CPU of the mirror for a thousand changes", "s", None, |run| run.change)?;
    let ready = median(values.iter().map(|(_, ours)| ours.seconds));
    report::line(&format!("{limits}, ours, until 255 clusters are mirrored"), ready, "s", None);
    let stores = || values.iter().filter_map(|(_, ours)| ours.stores);
    if stores().next().is_some() {
        let name = |part: &str| format!("{limits}, a change, {part}, with no mirror between the stores");
        report::line(&name("p50"), median(stores().map(|lag| lag.0)), "ms", None);
        report::line(&name("p99"), median(stores().map(|lag| lag.1)), "ms", None);
    }
    Ok(())
}

async fn run(source: &Source, side: Side, limits: Limits) -> Result<Run> {
    let Source { certificates, store, leases } = source;
    // Readers of the source expect a heartbeat.
    leases.put(wire::heartbeat::KEY.into(), "now".into()).await?;
    let own = tokio::task::block_in_place(|| Store::start(certificates))?;
    let (there, copy) = (store.client().await?, own.client().await?);
    let mirror = Mirror::start(side, limits, certificates, store, &own)?;
    let seconds = mirror.until_synced(&copy).await?;
    let cpu = mirror.cpu()?;
    content::check(&there, &copy).await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let memory = mirror.memory()?;
    eprintln!("{side:?}: {seconds:.1} s, {cpu:.1} s of CPU, {memory:.0} MB");
    leases.put(wire::heartbeat::KEY.into(), "now".into()).await?;
    let before = mirror.cpu()?;
    let lags = changes::lags(&there, &copy).await?;
    let change = (mirror.cpu()? - before) / lags.len() as f64 * 1e3;
    drop(mirror);
    let stores = match (side, limits) {
        (Side::Ours, Limits::Lifted) => Some(late(&changes::lags_of_stores(&there, &copy).await?)),
        _ => None,
    };
    Ok(Run { seconds, cpu, memory, lag: late(&lags), change, stores })
}

/// The median and the 99th percentile.
fn late(lags: &[f64]) -> (f64, f64) {
    let lag = |share| report::percentile(lags.iter().copied(), share);
    (lag(0.5), lag(0.99))
}

//! A cluster of 5,000 simulated nodes and two real ones, on three members of our store and then of etcd: what constant
//! change costs, and how it gets through storms. Needs root and the release binaries; `cargo xtask bench scale`.
//!
//! ```text
//!   churn ──pods start and end──> simulated nodes <──a connection each──> store <──> operator, two agents ──> kernel
//!     └────────────── progress <── what their watches got                                       polled by churn ──┘
//! ```
//! `CAUSEWAY_BENCH_ROWS` chooses rows by a part of their names, `CAUSEWAY_BENCH_STORES` the stores (`embedded,etcd`), and
//! `CAUSEWAY_BENCH_WATCHERS` how many nodes watch during the storms.

mod bed;
mod bystander;
mod churn;
mod content;
mod node;
mod progress;
mod steady;
mod storms;
mod tap;
mod usage;

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use testbed::StoreKind;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> Result<()> {
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
    let mut cores = BTreeMap::new();
    for name in setting("STORES", "embedded,etcd").split(',') {
        let kind: StoreKind = name.parse().map_err(|why: String| anyhow!(why))?;
        cores.insert(kind == StoreKind::Etcd, steady::run(kind)?);
        storms::run(kind, setting("WATCHERS", "100").parse()?)?;
    }
    if let (Some(ours), Some(etcd)) = (cores.get(&false), cores.get(&true)) {
        for ((watchers, ours), (_, etcd)) in ours.iter().zip(etcd) {
            figure(&format!("{watchers} watchers: CPU of the store over that of etcd"), ours / etcd, "x", Some(0.33));
        }
    }
    Ok(())
}

fn setting(name: &str, default: &str) -> String {
    std::env::var(format!("CAUSEWAY_BENCH_{name}")).unwrap_or_else(|_| default.to_owned())
}

fn is_wanted(row: &str) -> bool {
    setting("ROWS", "").split(',').any(|part| row.contains(part))
}

fn figure(name: &str, value: f64, unit: &str, aim: Option<f64>) {
    let value = (value * 1e3).round() / 1e3;
    eprintln!("{name}: {value} {unit}");
    println!("{}", serde_json::json!({"name": name, "value": value, "unit": unit, "aim": aim}));
}

/// In seconds.
fn percentile(times: &mut [std::time::Duration], percent: usize) -> f64 {
    times.sort_unstable();
    times.get(times.len().saturating_sub(1) * percent / 100).map_or(f64::NAN, |time| time.as_secs_f64())
}

//! Hubble: what recording costs, the recorder beside Cilium's parser, and the relay beside Cilium's.
//!
//! The sides take turns. A ratio is the median of the ratios within the rounds. Arguments choose among the parts `parser`,
//! `relay` and `recording`, of which the last needs root; `short` only shows that they work.

#[path = "../traffic/load.rs"]
#[expect(dead_code, reason = "the rest is for Services")]
mod load;
mod parser;
mod recording;
mod relay;
#[path = "../traffic/rounds.rs"]
#[expect(dead_code, reason = "no aim here is a lower bound")]
mod rounds;
#[path = "../../../../hubble/relay/tests/relay/simulated.rs"]
mod simulated;

use std::time::Duration;

use anyhow::{Context, Result};
use nix::time::ClockId;
use nix::unistd::Pid;

/// That of `causeway`, since the recorder is measured in this process.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// It is told whether to be short.
type Part = fn(bool) -> Result<()>;

const PARTS: [(&str, Part); 3] =
    [("parser", parser::compare), ("relay", relay::compare), ("recording", recording::compare)];

fn main() -> Result<()> {
    let is_given = |word: &str| std::env::args().any(|given| given == word);
    let wants_all = !PARTS.iter().any(|(name, _)| is_given(name));
    for (name, compare) in PARTS.into_iter().filter(|(name, _)| wants_all || is_given(name)) {
        compare(is_given("short")).context(name)?;
    }
    Ok(())
}

fn peer(variable: &str) -> Result<String> {
    std::env::var(variable).with_context(|| format!("{variable} names no program: run cargo xtask bench hubble"))
}

/// The CPU time of all threads of a process, in seconds.
fn cpu_time(pid: i32) -> Result<f64> {
    Ok(Duration::from(ClockId::pid_cpu_clock_id(Pid::from_raw(pid))?.now()?).as_secs_f64())
}

fn own_cpu_time() -> Result<f64> {
    cpu_time(Pid::this().as_raw())
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

//! What policy costs: one identity more beside Cilium's selector cache, many policies at the start, and one changed policy
//! down to the kernel. One JSON line a figure. Needs root and Cilium's peer; `cargo xtask bench policy`.

#![expect(clippy::unwrap_used, reason = "a benchmark")]
#![expect(dead_code, unused_imports, reason = "shares the fixture of the tests, not all of it")]

#[path = "../../tests/kernel/cluster.rs"]
mod cluster;
#[path = "../../tests/kernel/fixture.rs"]
mod fixture;
mod one_more;
#[path = "../../tests/kernel/packet.rs"]
mod packet;
mod shape;
mod to_kernel;

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde_json::json;

fn main() {
    one_more::run();
    to_kernel::run();
}

/// Of the whole process, as in Cilium's peer.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).unwrap().into()
}

/// Prints a figure with three significant digits.
fn figure(name: &str, value: f64, unit: &str, at_least: Option<f64>) {
    let value: f64 = format!("{value:.2e}").parse().unwrap();
    println!("{}", json!({"name": name, "value": value, "unit": unit, "at_least": at_least}));
}

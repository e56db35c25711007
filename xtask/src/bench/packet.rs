//! `packet` and `instructions`: what a packet costs in the eBPF programs, measured by the benchmark of `datapath`.

use anyhow::{Result, ensure};

use super::binary;
use super::record::Figure;
use crate::setup;

pub(super) fn run() -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for line in binary::lines("packet", &[])? {
        let text = |field: &str| line[field].as_str().unwrap_or_default().to_owned();
        let (name, value, unit) = if let Some(nanos) = line["ns_per_packet"].as_f64() {
            (format!("{}, {}", text("walk"), text("family")), nanos, "ns/packet")
        } else if let Some(nanos) = line["ns_per_datagram"].as_f64() {
            (format!("pod to pod over the overlay, {}", text("kind")), nanos, "ns/datagram")
        } else if let Some(ratio) = line["clsact_to_tcx"].as_f64() {
            ("clsact filters beside tcx links".to_owned(), ratio, "times the time")
        } else {
            continue;
        };
        let command = "cargo bench --workspace --bench packet".to_owned();
        figures.push(Figure { name, value, unit: unit.to_owned(), aim: None, command });
    }
    Ok(figures)
}

/// Counts them in an emulator, where the machine's load changes nothing.
pub(super) fn instructions() -> Result<Vec<Figure>> {
    let lines = binary::lines("packet", &[("CAUSEWAY_BENCH_KERNEL", setup::fetch_kernels()?.join("trixie"))])?;
    let figure = |line: &serde_json::Value| {
        Some(Figure {
            name: format!("{}, {}", line["walk"].as_str()?, line["family"].as_str()?),
            value: line["ns_per_packet"].as_f64()?,
            unit: "instructions/packet".to_owned(),
            aim: None,
            command: "cargo xtask bench instructions".to_owned(),
        })
    };
    let figures: Vec<Figure> = lines.iter().filter_map(figure).collect();
    ensure!(!figures.is_empty(), "the emulated machine printed no figure");
    Ok(figures)
}

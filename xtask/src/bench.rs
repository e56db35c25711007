//! `cargo xtask bench`: runs each benchmark as a release build and as a command of its own, prints one line per result,
//! and appends it as JSON to a file in `target/bench/`.
//!
//! Wall-clock figures depend on the machine and its load, and the record has both. What limits a figure is
//! explained in the file of its benchmark.

use anyhow::{Result, bail};

use crate::{kubernetes, peers, repo, setup};

mod binary;
mod callgrind;
mod control;
mod growth;
mod hubble;
mod mesh;
mod one_more;
mod packet;
mod policy;
mod record;
mod scale;
mod store;
mod traffic;

use record::Figure;

/// Which benchmarks run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only the benchmarks whose name contains this: packet, instructions, manifests, list, memory, control, propagation, cni, restart, store,
    /// growth, scale, mesh, clusters, failover, kubernetes, traffic, dns, http, policy, hubble, bgp
    name: Option<String>,
    /// For `traffic`: also build release 0.2.0 and measure beside it, which takes a quarter of an hour more
    #[arg(long)]
    against_release: bool,
}

/// A benchmark: its name, whether it needs root, and the function that returns its figures.
struct Bench {
    name: &'static str,
    root: bool,
    run: fn() -> Result<Vec<Figure>>,
}

const BENCHES: [Bench; 23] = [
    Bench { name: "packet", root: true, run: packet::run },
    Bench { name: "instructions", root: false, run: packet::instructions },
    Bench { name: "traffic", root: true, run: traffic::run },
    Bench {
        name: "encryption",
        root: true,
        run: || binary::run_with("traffic", &[("WIREGUARD_GO", "wireguard-go".into())]),
    },
    Bench { name: "policy", root: true, run: policy::run },
    Bench { name: "memory", root: false, run: || binary::run("memory") },
    Bench { name: "manifests", root: false, run: || binary::run("objects") },
    Bench { name: "list", root: false, run: || binary::run("list") },
    Bench { name: "control", root: true, run: control::run },
    Bench { name: "propagation", root: true, run: || binary::run("propagation") },
    Bench { name: "cni", root: true, run: || binary::run("cni") },
    Bench { name: "dns", root: true, run: || binary::run("dns") },
    Bench { name: "http", root: true, run: || binary::run("http") },
    Bench { name: "hubble", root: true, run: hubble::run },
    Bench { name: "bgp", root: true, run: || binary::run("bgp") },
    Bench { name: "restart", root: true, run: || binary::run("restart") },
    Bench { name: "store", root: false, run: store::run },
    Bench { name: "growth", root: false, run: growth::run },
    Bench { name: "scale", root: true, run: scale::run },
    Bench { name: "mesh", root: false, run: mesh::run },
    Bench { name: "clusters", root: true, run: || binary::run("clusters") },
    Bench { name: "failover", root: true, run: || binary::run("failover") },
    Bench { name: "kubernetes", root: true, run: with_kubernetes },
];

pub(crate) fn run(args: &Args) -> Result<()> {
    let wanted = |bench: &&Bench| args.name.as_ref().is_none_or(|name| bench.name.contains(name.as_str()));
    let chosen: Vec<&Bench> = BENCHES.iter().filter(wanted).collect();
    if chosen.is_empty() {
        bail!("there is no such benchmark; there are {}", BENCHES.map(|bench| bench.name).join(", "));
    }
    if args.against_release && !chosen.iter().any(|bench| bench.name == "traffic") {
        bail!("only the benchmark `traffic` compares with a release: leave out --against-release");
    }
    setup::run(setup::Purpose::Test)?;
    repo::build_release()?;
    let mut failed = Vec::new();
    for bench in chosen {
        if bench.root && !repo::is_root() {
            println!("{}: left out, it makes network namespaces and loads programs, which needs root", bench.name);
            continue;
        }
        eprintln!("{}: running", bench.name);
        let run = if args.against_release && bench.name == "traffic" { traffic::against_release } else { bench.run };
        match run() {
            Ok(figures) => record::record(bench.name, &figures)?,
            Err(error) => {
                eprintln!("{}: {error:#}", bench.name);
                failed.push(bench.name);
            }
        }
    }
    if !failed.is_empty() {
        bail!("failed: {}", failed.join(", "));
    }
    Ok(())
}

fn with_kubernetes() -> Result<Vec<Figure>> {
    kubernetes::install()?;
    peers::build_these(&["kube-informers"])?;
    binary::run("kubernetes")
}

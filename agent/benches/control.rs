//! Compares the control plane with Cilium's own Go packages, in alternating runs: a cold start with 500,000 keys, the
//! time from a put until a reader's kernel has the row, and identities allocated per second.
//!
//! Our side runs the parts of the agent in a process of their own, like Cilium's side. Everything runs in a new network
//! namespace, because readers create devices and routes. Start it with `cargo xtask bench control`.
//! `CAUSEWAY_BENCH_ROWS=cold,propagation` selects rows, and `CAUSEWAY_BENCH_PAIRS` sets the number of runs.

#[path = "control/allocate.rs"]
mod allocate;
#[path = "control/cold.rs"]
mod cold;
#[path = "control/content.rs"]
mod content;
#[path = "control/costs.rs"]
mod costs;
#[path = "control/identities.rs"]
mod identities;
#[path = "control/part.rs"]
mod part;
#[path = "control/propagation.rs"]
mod propagation;
#[path = "control/read.rs"]
mod read;
#[path = "../../kvstore/server/benches/store/report.rs"]
mod report;
#[path = "control/server.rs"]
mod server;

use std::path::Path;

use anyhow::{Context, Result};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use server::{Kind, Server};

/// A row of the table: its name, and the function that measures it.
type Row = (&'static str, fn() -> Result<()>);

const ROWS: [Row; 3] = [("cold", cold::run), ("propagation", propagation::run), ("identities", identities::run)];

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.first().map(String::as_str) {
        Some("read") => return read::play(&words[1..]),
        Some("allocate") => return allocate::play(&words[1..]),
        _ => {}
    }
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)
        .context("leave the machine's network: this needs root")?;
    // Readers pin their maps, and a machine may have no BPF file system mounted.
    let (root, private) = (Path::new("/"), MsFlags::MS_PRIVATE | MsFlags::MS_REC);
    mount(None::<&str>, root, None::<&str>, private, None::<&str>).context("keep mounts to ourselves")?;
    mount(Some("bpf"), "/sys/fs/bpf", Some("bpf"), MsFlags::empty(), None::<&str>).context("mount bpffs")?;
    let mut netlink = netlink::Netlink::open()?;
    let lo = netlink.link("lo")?.index;
    netlink.set_up(lo)?;
    let chosen = std::env::var("CAUSEWAY_BENCH_ROWS").unwrap_or_default();
    let wanted = |name: &str| chosen.is_empty() || chosen.split(',').any(|row| row == name);
    for (name, row) in ROWS.iter().filter(|(name, _)| wanted(name)) {
        eprintln!("== {name}");
        row()?;
    }
    Ok(())
}

/// Starts a store that accepts all clients.
fn store(kind: Kind) -> Result<Server> {
    let server = Server::spawn(kind, "http", &[])?;
    let url = server.url.clone();
    server.answering(&url)
}

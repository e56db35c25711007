//! `causeway demo`: a mesh on this machine, its proofs, and what breaks it. `cargo xtask demo` and `testbed demo` are the
//! same with other folders.

pub(crate) mod folder;
mod kept;
pub(crate) mod machine;
pub(crate) mod print;
pub(crate) mod signals;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, bail};

pub use self::folder::kept_folder;
use self::print::print_line;
use crate::demo::{self, Demo, proofs};
use crate::{Binaries, Ledger, Plan, StoreKind, balance, etcdctl, server, take_down};

/// What the user chooses.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Leave the clusters running, and print how to use them
    #[arg(long)]
    pub keep: bool,
    /// Remove the clusters of an earlier run
    #[arg(long, conflicts_with = "keep")]
    pub down: bool,
    /// Kind of the stores: embedded, or etcd
    #[arg(long, default_value = "embedded")]
    pub store: StoreKind,
    /// Number of members of each store
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub store_members: u8,
    /// Number of clusters; three or more are connected through API servers and kvstoremesh, with TLS
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(2..=4))]
    pub clusters: u32,
    /// Encrypt by WireGuard, and prove that the underlay shows nothing of the pods
    #[arg(long)]
    pub enable_wireguard: bool,
    /// Also run the failures that take long to recover from
    #[arg(long)]
    pub long: bool,
    /// Directory for its files [default: /var/tmp/causeway-demo]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Only these proofs, by number; Hubble runs only if its proof is among them
    #[arg(long, value_delimiter = ',', hide = true)]
    pub only: Vec<usize>,
    /// Run all processes as causeway-next on one clock, so that chaos can hurry through holds and leases
    #[arg(long, hide = true, conflicts_with_all = ["store", "store_members"])]
    pub scaled_clock: bool,
    /// Datagrams a second on each path of chaos's probes
    #[arg(long, hide = true, value_parser = clap::value_parser!(u32).range(10..=100))]
    pub probe_rate: Option<u32>,
    /// Fail in the middle, to test that nothing is left behind
    #[arg(long, hide = true)]
    pub panic: bool,
}

/// Servers that the demo starts in its namespaces as processes.
#[derive(Debug, Clone, clap::Subcommand)]
pub enum Server {
    /// Answer TCP and UDP on port 8080 with a name
    #[command(hide = true)]
    Serve {
        /// The name
        name: String,
    },
    /// Pass TCP connections on, each client's next one to the next server
    #[command(hide = true)]
    Balance {
        /// Where clients connect
        listen: SocketAddr,
        /// Where they end up
        #[arg(required = true)]
        servers: Vec<SocketAddr>,
    },
}

// === impl Server ===

impl Server {
    /// Serves until it is killed.
    ///
    /// # Errors
    ///
    /// When its address is taken.
    pub fn run(&self) -> Result<()> {
        match self {
            Self::Serve { name } => server::serve(name),
            Self::Balance { listen, servers } => balance::balance(*listen, servers),
        }
    }
}

/// Runs the demo; true when everything held. To be called before any other thread is started: it blocks signals.
///
/// # Errors
///
/// When this machine cannot run it, or a part does not come up.
pub fn run(options: &Options) -> Result<bool> {
    machine::check(options.store)?;
    let dir = folder::open(options.dir.as_deref())?;
    let ledger = dir.join("ledger.json");
    if let Some(left) = Ledger::open(&ledger)? {
        if !options.down && left.owner_runs() {
            bail!(
                "another demo (run {}) uses {}: wait for it, end it with `demo --down`, or give this one a folder of its \
                 own with --dir",
                left.run_id,
                dir.display()
            );
        }
        let found = take_down(&left)?;
        print_line(&format!(
            "removed run {}: {} processes, {} namespaces, {} pins",
            left.run_id, found.processes, found.namespaces, found.pins
        ));
        std::fs::remove_dir_all(dir.join(&left.run_id)).ok();
    } else if options.down {
        print_line(&format!("there is no demo to remove in {}", dir.display()));
    }
    if options.down {
        if options.dir.is_none() {
            // Only if it is empty: reports of what was broken stay.
            std::fs::remove_dir(&dir).ok();
        }
        return Ok(true);
    }
    signals::take_down_on_signal(&ledger)?;
    let run_id = machine::free_run_id()?;
    let started = Instant::now();
    let mut print = |line: &str| print_line(&format!("[{:5.1} s] {line}", started.elapsed().as_secs_f64()));
    print(&format!("run {run_id}: {} clusters, store: {}", options.clusters, options.store));
    if !etcdctl::is_installed() {
        print(
            "etcdctl is not installed: our own client reads the stores in its place (Debian: apt-get install etcd-client)",
        );
    }
    let plan = Plan::new(&run_id, &dir, options.clusters);
    let hubble = options.only.is_empty() || proofs::HUBBLE.iter().any(|number| options.only.contains(number));
    let plan = Plan {
        store: options.store,
        store_members: options.store_members,
        api_servers: options.clusters > 2,
        hubble,
        agent_flags: options.enable_wireguard.then(|| "--enable-wireguard".to_owned()).into_iter().collect(),
        clock: options.scaled_clock.then(|| plan.dir.join("clock")),
        probe_rate: options.probe_rate,
        ..plan
    };
    let mut binaries = Binaries::beside_us()?;
    if options.scaled_clock {
        binaries.causeway = binaries.next_version()?;
    }
    let mut demo = Demo::start(plan, binaries, &ledger, &mut print)?;
    assert!(!options.panic, "asked to fail by --panic");
    let wiretap = options.enable_wireguard.then(|| crate::Wiretap::start(&demo.mesh.plan)).transpose()?;
    let mut held = proofs::run(&mut demo, &options.only, &mut print);
    let total = if options.only.is_empty() { proofs::PROOFS.len() } else { options.only.len() };
    if options.only.is_empty() {
        held &= demo::chaos::run(&mut demo, &dir, options.long, &mut print)?;
    }
    if let Some(heard) = wiretap.map(crate::Wiretap::stop).transpose()? {
        match heard.check_encrypted() {
            Ok(()) => {
                print(&format!("underlay: {} encrypted packets, and none of a pod in the clear", heard.encrypted))
            }
            Err(error) => {
                held = false;
                print(&format!("FAILED: {error:#}"));
            }
        }
    }
    print(&if held { format!("all {total} proofs hold") } else { "a proof FAILED".to_owned() });
    if options.keep {
        return kept::keep(demo, &dir).map(|()| held);
    }
    if !held {
        print_line(&format!("logs are kept in {}", demo.mesh.plan.dir.display()));
        demo.mesh.keep_files();
    }
    drop(demo.servers);
    drop(demo.mesh);
    Ok(held)
}

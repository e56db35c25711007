//! `cargo xtask test`: installs and builds what is missing, runs every test, and prints the totals last.

mod guest;
mod jobs;
mod pool;
mod sandbox;
mod suites;
mod times;
mod totals;

use std::ffi::OsString;
use std::num::NonZero;

use anyhow::Result;

pub(crate) use self::sandbox::sandboxed;
use self::times::Times;
use self::totals::Totals;
use crate::peers::{self, Peers};
use crate::{kubernetes, repo, setup, tidy, web};

/// Which tests run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Leave out what needs root or minutes
    #[arg(long)]
    quick: bool,
    /// Also run the tests that are left out by default, and the full counts of those that are shortened
    #[arg(long)]
    long: bool,
    /// Run every suite in turn, which takes hours; a second run goes on after those that have passed
    #[arg(long, exclusive = true)]
    all: bool,
    /// Integration tests that run at one time [default: one more than the machine has cores]
    #[arg(long, short, conflicts_with_all = ["kubernetes", "e2e", "gateway"])]
    jobs: Option<NonZero<usize>>,
    /// Kind of the stores of meshes: embedded, or etcd
    #[arg(long, default_value = "embedded", value_parser = ["embedded", "etcd"])]
    store: String,
    /// Number of members of each of those stores
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    store_members: u8,
    /// Fast paths of the agents in meshes; with --guest, every test that the filter names runs in the emulator [default: as installed]
    #[arg(long, value_parser = ["all", "none"], conflicts_with_all = ["kubernetes", "cluster", "random_faults"])]
    fast_paths: Option<String>,
    /// In place of the other tests: the Helm chart on real Kubernetes nodes, with its chaos scenarios
    #[arg(long, conflicts_with_all = ["quick", "filter"])]
    kubernetes: bool,
    /// In place of the other tests: `causeway chaos run random` on real Kubernetes nodes, for two minutes; with --long for an hour
    #[arg(long, conflicts_with_all = ["quick", "filter", "jobs", "store", "store_members", "kubernetes", "cluster", "guest"])]
    random_faults: bool,
    /// In place of the other tests: clusters made by kubeadm, and Kubernetes' own network tests; a second run resumes the first
    #[arg(long, group = "cluster", conflicts_with_all = ["quick", "kubernetes"])]
    e2e: bool,
    /// In place of the other tests: the conformance suite of Gateway API on real nodes; the filter is the whole name of a test
    #[arg(long, group = "cluster", conflicts_with_all = ["quick", "kubernetes", "long"])]
    gateway: bool,
    /// In place of the other tests: encryption, Geneve, netkit and the bandwidth manager on Linux 5.10 and 6.12, and the
    /// demo on arm64 (filter: arm64), in an emulator
    #[arg(long, conflicts_with_all = ["quick", "kubernetes", "cluster", "long"])]
    guest: bool,
    /// With --e2e: only these kinds of clusters, such as kube-proxy or replacement
    #[arg(long, value_name = "NAME,...", requires = "e2e")]
    variant: Option<String>,
    /// With --e2e or --gateway: leave the last cluster running
    #[arg(long, requires = "cluster")]
    keep: bool,
    /// With --e2e or --gateway: remove the cluster that an earlier run left
    #[arg(long, requires = "cluster", conflicts_with = "keep")]
    down: bool,
    /// Only tests whose name contains this
    filter: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if args.all {
        return suites::run();
    }
    if args.guest {
        return guest::run(args.filter.as_deref(), args.fast_paths.as_deref());
    }
    if args.kubernetes {
        return repo::run(kubernetes::stage()?.arg("--chaos").args(args.long.then_some("--long")));
    }
    if args.random_faults {
        return kubernetes::random_faults(args.long);
    }
    if args.gateway {
        let filter = args.filter.iter().map(|name| format!("--filter={name}"));
        return repo::run(kubernetes::gateway(args.down)?.args(args.keep.then_some("--keep")).args(filter));
    }
    if args.e2e {
        let mut e2e = kubernetes::e2e(args.down)?;
        e2e.args(
            [(args.long, "--long"), (args.keep, "--keep")].iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag),
        );
        e2e.args(args.variant.iter().map(|names| format!("--variant={names}")));
        return repo::run(e2e.args(args.filter.iter().map(|part| format!("--filter={part}"))));
    }
    let quick = args.quick || !repo::is_root();
    if quick && !args.quick {
        eprintln!("test: not root: what needs namespaces, programs or a raw socket is left out, as with --quick");
    }
    let mut times = Times::start();
    let (peers, binaries) = prepare(args, quick, &mut times)?;
    let mut variables = vec![("CAUSEWAY_TEST_STORE", args.store.clone().into())];
    variables.push(("CAUSEWAY_TEST_STORE_MEMBERS", args.store_members.to_string().into()));
    variables.extend(args.fast_paths.iter().map(|which| ("CAUSEWAY_TEST_FAST_PATHS", which.into())));
    variables.extend(quick.then(|| ("CAUSEWAY_TEST_QUICK", "1".into())));
    variables.extend(args.long.then(|| ("CAUSEWAY_TEST_LONG", "1".into())));
    if args.long && !quick {
        variables.push(("CAUSEWAY_TEST_KERNELS", setup::fetch_kernels()?.into()));
    }
    let choice = jobs::Choice { filter: args.filter.as_deref(), is_long: args.long, is_sandboxed: !quick, variables };
    let mut jobs = choice.jobs(&binaries)?;
    if let Some(job) = jobs.iter_mut().find(|job| job.name == jobs::BROWSER) {
        job.command.env("PATH", web::install_browser()?);
    }
    let totals = run_jobs(jobs, args.jobs, times)?;
    // Tests that need Go may be skipped where Go is missing. In CI, missing Go has already ended this run.
    totals.check(|skip| quick || (peers == Peers::NoGo && skip.ends_with("with Go)")))
}

/// Runs, as `--long` does, the jobs whose name contains one of `parts`.
pub(crate) fn run_long(
    parts: &[&str],
    filter: Option<&str>,
    mut variables: Vec<(&'static str, OsString)>,
) -> Result<()> {
    let mut times = Times::start();
    setup::run(setup::Purpose::Test)?;
    kubernetes::install()?;
    repo::build_binaries()?;
    let binaries = jobs::build()?;
    times.end_stage("builds");
    variables.push(("CAUSEWAY_TEST_LONG", "1".into()));
    let mut jobs = jobs::Choice { filter, is_long: true, is_sandboxed: true, variables }.jobs(&binaries)?;
    jobs.retain(|job| parts.iter().any(|part| job.name.contains(part)));
    run_jobs(jobs, None, times)?.check(|_| false)
}

fn run_jobs(jobs: Vec<jobs::Job>, width: Option<NonZero<usize>>, mut times: Times) -> Result<Totals> {
    let mut totals = Totals::default();
    pool::run(jobs, width, &mut times, |ended| {
        println!("=== {}: {} s\n{}", ended.name, ended.time.as_secs(), ended.output);
        totals.add(ended);
    })?;
    times.print();
    totals.print();
    Ok(totals)
}

/// Installs and builds what the tests need.
fn prepare(args: &Args, quick: bool, times: &mut Times) -> Result<(Peers, Vec<jobs::Binary>)> {
    setup::run(setup::Purpose::Test)?;
    times.end_stage("set-up");
    if args.filter.is_none() {
        tidy::run_without_clippy()?;
    }
    // Downloads wait for the network, and a build does not always have work for every core.
    let prepared = std::thread::scope(|scope| {
        let peers = scope.spawn(|| {
            if !quick {
                kubernetes::install()?;
            }
            if args.long { peers::build_slow() } else { peers::build() }
        });
        // The nodes of a mesh run these binaries, so they must be built from the tree under test.
        repo::build_binaries()?;
        if args.long && !quick {
            repo::build_release()?;
        }
        let binaries = jobs::build()?;
        anyhow::Ok((peers.join().expect("it does not panic")?, binaries))
    })?;
    times.end_stage("builds and peers");
    Ok(prepared)
}

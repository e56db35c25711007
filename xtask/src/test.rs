//! `cargo xtask test`: installs and builds what is missing, runs the tests, and prints the totals last.
//!
//! ```text
//!   binaries ──> jobs (by needs) ──> pool ── schedule (by recorded load) ──> totals
//!                                     └──── meter (a cgroup a job) ──> accounts <──> tests/costs.tsv
//! ```

mod accounts;
mod binaries;
mod calibration;
mod census;
mod costs;
mod guest;
mod jobs;
mod left_out;
mod meter;
mod needs;
mod pool;
mod progress;
mod sandbox;
mod schedule;
mod session;
mod suites;
mod totals;
mod warmth;

use std::ffi::OsString;
use std::num::NonZero;

use anyhow::{Context, Result, ensure};

pub(crate) use self::accounts::{Accounts, Build};
pub(crate) use self::costs::Suite;
use self::jobs::Choice;
pub(crate) use self::left_out::check as check_left_out;
pub(crate) use self::sandbox::sandboxed;
use self::session::Session;
pub(crate) use self::warmth::has_checked;
use crate::{kubernetes, peers, repo};

/// The suites that have a runner of their own.
const ELSEWHERE: [&str; 5] = ["kubernetes", "random_faults", "cluster", "guest", "upgrade"];

/// Which tests run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Leave out what needs root or minutes
    #[arg(long)]
    quick: bool,
    /// In place of the other tests: those with other projects' programs, such as etcd, Cilium, Kubernetes and routers; needs Go
    #[arg(long, conflicts_with = "long", conflicts_with_all = ELSEWHERE)]
    peers: bool,
    /// Also run --peers, the tests that are left out by default, and the full counts of those that are shortened; a second
    /// run goes on after the jobs that have passed
    #[arg(long)]
    long: bool,
    /// With --long: only name what it adds
    #[arg(long, requires = "long", conflicts_with = "filter", conflicts_with_all = ELSEWHERE)]
    list: bool,
    /// Only the step with this name, of the tests that the filter names
    #[arg(long, value_name = "NAME", requires = "filter", conflicts_with = "quick", conflicts_with_all = ELSEWHERE)]
    step: Option<String>,
    /// Give each step a new mesh, to prove that it needs no other step
    #[arg(long, conflicts_with_all = ["step", "quick"], conflicts_with_all = ELSEWHERE)]
    steps_alone: bool,
    /// Write what the jobs cost to tests/costs.tsv; a job runs whole if the filter takes one of its tests
    #[arg(
        long,
        conflicts_with_all = ["quick", "list", "step", "steps_alone", "store", "store_members", "fast_paths"],
        conflicts_with_all = ELSEWHERE
    )]
    record: bool,
    /// Run every suite in turn, which takes hours; a second run goes on after those that have passed
    #[arg(long, exclusive = true)]
    all: bool,
    /// The most jobs that run at one time [default: as many as their recorded loads allow]
    #[arg(long, short, conflicts_with_all = ELSEWHERE)]
    jobs: Option<NonZero<usize>>,
    /// Kind of the stores of meshes: embedded, or etcd
    #[arg(long, default_value = "embedded", value_parser = ["embedded", "etcd"], conflicts_with_all = ELSEWHERE)]
    store: String,
    /// Number of members of each of those stores
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5), conflicts_with_all = ELSEWHERE)]
    store_members: u8,
    /// Fast paths of the agents in meshes; with --guest, every test that the filter names runs in the emulator [default: as installed]
    #[arg(long, value_parser = ["all", "none"], conflicts_with_all = ["kubernetes", "cluster", "random_faults"])]
    fast_paths: Option<String>,
    /// In place of the other tests: the Helm chart on real Kubernetes nodes, with its chaos scenarios
    #[arg(long, conflicts_with_all = ["quick", "filter"])]
    kubernetes: bool,
    /// In place of the other tests: `causeway chaos run random` on real Kubernetes nodes, for two minutes; with --long for an hour
    #[arg(long, conflicts_with_all = ["quick", "filter", "kubernetes", "cluster", "guest"])]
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
    /// In place of the other tests: upgrades under traffic from releases 0.2.0 and 0.3.0, which are built once, and the way back
    #[arg(long, conflicts_with_all = ["quick", "kubernetes", "random_faults", "cluster", "guest", "long", "fast_paths"])]
    upgrade: bool,
    /// With --e2e: only these kinds of clusters, such as kube-proxy or replacement
    #[arg(long, value_name = "NAME,...", requires = "e2e")]
    variant: Option<String>,
    /// With --e2e or --gateway: leave the last cluster running
    #[arg(long, requires = "cluster")]
    keep: bool,
    /// With --e2e or --gateway: remove the cluster that an earlier run left
    #[arg(long, requires = "cluster", conflicts_with = "keep")]
    down: bool,
    /// Only tests whose name contains this, or whose crate's folder begins with it; those of --peers too
    filter: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if args.all {
        return suites::run();
    }
    if args.guest {
        return guest::run(args.filter.as_deref(), args.fast_paths.as_deref());
    }
    if args.upgrade {
        ensure!(repo::is_root(), "--upgrade needs root");
        let on_this_kernel = run_long(&["upgrade::", "chart::cluster::"], args.filter.as_deref(), Vec::new());
        let in_guests = if args.filter.is_none() { guest::run(Some("upgrade::"), None) } else { Ok(()) };
        return on_this_kernel.and(in_guests);
    }
    if args.kubernetes {
        kubernetes::install_karpenter()?;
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
    if args.long && args.filter.is_none() {
        left_out::print_what_long_adds(repo::root())?;
    }
    if args.list {
        return Ok(());
    }
    if args.peers {
        peers::check_go().context("--peers needs Go")?;
    }
    if args.long && args.filter.is_none() {
        peers::check_go().context("--long needs Go")?;
    }
    let is_quick = is_quick(args, repo::is_root(), std::env::var_os("CI").is_some())?;
    session(args, is_quick).run()
}

/// Whether what needs root is skipped. A run that promises all its tests does that only on request.
fn is_quick(args: &Args, is_root: bool, is_ci: bool) -> Result<bool> {
    if args.quick || is_root {
        return Ok(args.quick);
    }
    let advice = "needs root: run it as root, or add --quick to skip the tests with meshes and the kernel";
    ensure!(!args.long, "--long {advice}");
    ensure!(!is_ci, "a run in CI {advice}");
    eprintln!("test: not root: what needs namespaces, programs or a raw socket is left out, as with --quick");
    Ok(true)
}

/// Runs, as `--long` does, the jobs that `job_names` chooses.
pub(crate) fn run_long(
    job_names: &[&str],
    filter: Option<&str>,
    mut variables: Vec<(&'static str, OsString)>,
) -> Result<()> {
    variables.push(("CAUSEWAY_TEST_LONG", "1".into()));
    let choice =
        Choice { suite: Some(Suite::Long), filter, job_names, takes_whole_jobs: false, is_sandboxed: true, variables };
    Session { choice, is_quick: false, is_recording: false, most_jobs: None, step: None, wants_steps: false }.run()
}

fn session(args: &Args, is_quick: bool) -> Session<'_> {
    let mut variables = vec![("CAUSEWAY_TEST_STORE", args.store.clone().into())];
    variables.push(("CAUSEWAY_TEST_STORE_MEMBERS", args.store_members.to_string().into()));
    variables.extend(args.fast_paths.iter().map(|which| ("CAUSEWAY_TEST_FAST_PATHS", which.into())));
    variables.extend(is_quick.then(|| ("CAUSEWAY_TEST_QUICK", "1".into())));
    variables.extend(args.long.then(|| ("CAUSEWAY_TEST_LONG", "1".into())));
    variables.extend(args.step.iter().map(|name| ("CAUSEWAY_TEST_STEP", name.into())));
    variables.extend(args.steps_alone.then(|| ("CAUSEWAY_TEST_STEPS_ALONE", "1".into())));
    let is_serial = args.jobs == Some(NonZero::<usize>::MIN);
    variables.extend(is_serial.then(|| ("RUST_TEST_THREADS", "1".into())));
    let suite = if args.long {
        Some(Suite::Long)
    } else if args.peers {
        Some(Suite::Peers)
    } else if args.filter.is_some() || args.steps_alone {
        None
    } else {
        Some(Suite::Test)
    };
    let choice = Choice {
        suite,
        // A shell completes a folder with a slash.
        filter: args.filter.as_deref().map(|filter| filter.trim_end_matches('/')),
        job_names: &[],
        takes_whole_jobs: args.record,
        is_sandboxed: !is_quick,
        variables,
    };
    Session {
        choice,
        is_quick,
        is_recording: args.record,
        most_jobs: args.jobs,
        step: args.step.as_deref(),
        wants_steps: args.steps_alone,
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches};

    use super::*;

    fn parse(line: &str) -> Result<Args> {
        let command = Args::augment_args(clap::Command::new("test").no_binary_name(true));
        Ok(Args::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)?)
    }

    #[test]
    fn without_root_only_a_run_that_promises_nothing_becomes_a_quick_one() {
        let without_root = |line, is_ci| is_quick(&parse(line).unwrap(), false, is_ci).ok();
        assert_eq!(without_root("", false), Some(true));
        assert_eq!(without_root("", true), None);
        assert_eq!(without_root("--long", false), None);
        assert_eq!(without_root("--quick", true), Some(true));
        assert!(!is_quick(&parse("--long").unwrap(), true, true).unwrap());
    }

    #[test]
    fn a_suite_with_its_own_runner_refuses_the_options_that_it_would_ignore() {
        for suite in ["--guest", "--kubernetes", "--e2e", "--gateway", "--random-faults", "--upgrade"] {
            parse(suite).unwrap();
            for option in ["--store=etcd", "--store-members=3", "--jobs=1"] {
                assert!(parse(&format!("{suite} {option}")).is_err(), "{suite} {option}");
            }
        }
    }
}

//! `cargo xtask test`: installs and builds what is missing, runs every test, and prints the totals last.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail};

use crate::{kubernetes, peers, repo, setup, tidy};

/// Which tests run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Leave out what needs root or minutes
    #[arg(long)]
    quick: bool,
    /// Run the full counts of tests that are shortened by default
    #[arg(long)]
    long: bool,
    /// Kind of the stores of meshes: embedded, or etcd
    #[arg(long, default_value = "embedded", value_parser = ["embedded", "etcd"])]
    store: String,
    /// In place of the other tests: the Helm chart on real Kubernetes nodes, with its chaos scenarios
    #[arg(long, conflicts_with_all = ["quick", "filter"])]
    kubernetes: bool,
    /// In place of the other tests: clusters made by kubeadm, and Kubernetes' own network tests; a second run resumes the first
    #[arg(long, conflicts_with_all = ["quick", "kubernetes"])]
    e2e: bool,
    /// With --e2e: only these kinds of clusters, such as kube-proxy or replacement
    #[arg(long, value_name = "NAME,...", requires = "e2e")]
    variant: Option<String>,
    /// With --e2e: leave the last cluster running
    #[arg(long, requires = "e2e")]
    keep: bool,
    /// With --e2e: remove the cluster that an earlier run left
    #[arg(long, requires = "e2e", conflicts_with = "keep")]
    down: bool,
    /// Only tests whose name contains this
    filter: Option<String>,
}

/// What the test binaries reported.
#[derive(Default)]
struct Totals {
    passed: u64,
    failed: u64,
    ignored: u64,
    skipped: Vec<String>,
    /// The first lines of each panic's report.
    panics: Vec<String>,
    /// How many more lines to keep of the current report.
    open: usize,
}

/// How many lines to keep of a panic's report.
const REPORT: usize = 12;
/// How many characters to keep of each line.
const WIDTH: usize = 800;

pub(crate) fn run(args: &Args) -> Result<()> {
    if args.kubernetes {
        return repo::run(kubernetes::stage()?.arg("--chaos").args(args.long.then_some("--long")));
    }
    if args.e2e {
        let mut e2e = kubernetes::e2e(args.down)?;
        e2e.args(
            [(args.long, "--long"), (args.keep, "--keep")].iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag),
        );
        e2e.args(args.variant.iter().map(|names| format!("--variant={names}")));
        return repo::run(e2e.args(args.filter.iter().map(|part| format!("--filter={part}"))));
    }
    let started = Instant::now();
    setup::run(setup::Purpose::Test)?;
    let peers = peers::build()?;
    if args.long && peers == peers::Peers::Built {
        peers::build_these(&["clustermesh-apiserver"])?;
    }
    if !args.quick && repo::is_root() {
        kubernetes::install()?;
    }
    let root = repo::is_root();
    let quick = args.quick || !root;
    let kernels = if args.long && !quick { Some(setup::fetch_kernels()?) } else { None };
    if !root && !args.quick {
        eprintln!("test: not root: what needs namespaces, programs or a raw socket is left out, as with --quick");
    }
    if args.filter.is_none() {
        tidy::run()?;
    }
    // The demo's nodes run these binaries, so they must be built from the tree under test.
    repo::build_binaries()?;
    if args.long && !quick {
        repo::build_release()?;
    }
    let totals = cargo_test(args, quick, kernels.as_deref())?;
    for skipped in &totals.skipped {
        println!("{skipped}");
    }
    if quick {
        println!("left out (--quick or not root): the tests that need namespaces, eBPF programs or minutes");
    }
    println!("test: {:.0} s", started.elapsed().as_secs_f64());
    // Tests that need Go may be skipped where Go is missing. In CI, missing Go has already ended this run.
    let excused = |skip: &String| peers == peers::Peers::NoGo && skip.ends_with("with Go)");
    let skipped = totals.skipped.len() as u64 + totals.ignored;
    let excused = totals.skipped.iter().filter(|skip| excused(skip)).count() as u64;
    println!("{} passed, {} failed, {} skipped", totals.passed, totals.failed, skipped);
    if totals.failed > 0 {
        // Thousands of lines may follow a failure, so its report is repeated at the end.
        println!("why tests failed:");
        totals.panics.iter().for_each(|line| println!("  {line}"));
        bail!("{} tests failed", totals.failed);
    }
    if !quick && skipped > excused {
        bail!("{} tests were skipped although this is a full run as root", skipped - excused);
    }
    if totals.passed == 0 {
        bail!("no test ran");
    }
    Ok(())
}

/// Runs every test binary and echoes its output. A failed build is an error of its own.
fn cargo_test(args: &Args, quick: bool, kernels: Option<&Path>) -> Result<Totals> {
    let mut command = if quick { repo::cargo() } else { sandboxed(&repo::cargo()) };
    command.args(["test", "--quiet", "--workspace", "--locked", "--no-fail-fast"]);
    if let Some(filter) = &args.filter {
        command.arg(filter);
    }
    // Tests report a skip on standard output, which is shown for passed tests only with --show-output.
    command.args(["--", "--show-output"]);
    for (set, variable) in [(quick, "CAUSEWAY_TEST_QUICK"), (args.long, "CAUSEWAY_TEST_LONG")] {
        if set {
            command.env(variable, "1");
        } else {
            command.env_remove(variable);
        }
    }
    command.env("CAUSEWAY_TEST_STORE", &args.store);
    if let Some(kernels) = kernels {
        command.env("CAUSEWAY_TEST_KERNELS", kernels);
    }
    let mut child = command.stdout(Stdio::piped()).spawn().context("start cargo test")?;
    let stdout = child.stdout.take().context("cargo test has no standard output")?;
    let mut totals = Totals::default();
    for line in BufReader::new(stdout).lines() {
        let line = line.context("read what cargo test prints")?;
        totals.count(&line);
        writeln!(std::io::stdout(), "{line}").context("echo what cargo test prints")?;
    }
    let status = child.wait().context("wait for cargo test")?;
    if !status.success() && totals.failed == 0 {
        bail!("cargo test: {status} without a failed test: a test binary did not build, or died");
    }
    Ok(totals)
}

/// The script that runs as the first process of the sandbox. It mounts file systems of its own for namespaces and pins,
/// and ends on signals, which a first process would otherwise ignore.
const SANDBOX: &str = r#"
set -e
mkdir -p /run/netns /sys/fs/bpf
mount -t tmpfs tmpfs /run/netns
mount -t bpf bpf /sys/fs/bpf
trap 'exit 130' INT TERM HUP
"$@" &
wait $!
"#;

/// Runs the command with mounts and process ids of its own. However the tests end, the kernel then removes their
/// namespaces, pins and processes.
pub(crate) fn sandboxed(command: &Command) -> Command {
    let mut sandboxed = Command::new("unshare");
    sandboxed.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "private", "--"]);
    sandboxed.args(["sh", "-c", SANDBOX, "sh"]).arg(command.get_program()).args(command.get_args());
    if let Some(dir) = command.get_current_dir() {
        sandboxed.current_dir(dir);
    }
    sandboxed
}

impl Totals {
    fn count(&mut self, line: &str) {
        if line.starts_with("SKIP ") {
            self.skipped.push(line.to_owned());
        }
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            self.open = REPORT;
        }
        self.open = if line.is_empty() || line == "stack backtrace:" { 0 } else { self.open };
        if self.open > 0 {
            self.open -= 1;
            self.panics.push(line.chars().take(WIDTH).collect());
        }
        let Some(result) = line.strip_prefix("test result: ") else { return };
        let number = |what: &str| {
            let words: Vec<&str> = result.split([' ', ';', '.']).filter(|word| !word.is_empty()).collect();
            let at = words.iter().position(|word| *word == what)?;
            words[at.checked_sub(1)?].parse::<u64>().ok()
        };
        self.passed += number("passed").unwrap_or(0);
        self.failed += number("failed").unwrap_or(0);
        self.ignored += number("ignored").unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_add_up_over_binaries_and_keep_each_skip() {
        let mut totals = Totals::default();
        for line in [
            "test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s",
            "SKIP netlink: needs root",
            "thread 'chaos' (7) panicked at it/chaos.rs:16:34:",
            "agent-killed did not pass",
            "stack backtrace:",
            "   0: a frame",
            "test result: FAILED. 2 passed; 4 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s",
        ] {
            totals.count(line);
        }
        assert_eq!((totals.passed, totals.failed, totals.ignored), (5, 4, 1));
        assert_eq!(totals.skipped, ["SKIP netlink: needs root"]);
        assert_eq!(totals.panics[1..], ["agent-killed did not pass"]);
    }
}

//! `cargo xtask interop`: tests Causeway with other projects. Our store is compared with etcd: by a differential test,
//! by stock clients, and by a Kubernetes API server on each. Cilium and Causeway run in one store of either kind: each
//! reads what the other writes, and the kvstoremesh of three Cilium releases mirrors our data.

use anyhow::{Result, bail};

use crate::peers::{self, Peers};
use crate::{repo, setup, test};

/// The integration tests that need slow peers, or are shorter without them.
const TESTS: [&str; 3] = ["kubernetes", "kvstoremesh", "interop::"];

/// How much is compared.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Operations of the differential test
    #[arg(long, default_value_t = 200_000)]
    operations: u64,
    /// The seed of an earlier run; chosen and printed otherwise
    #[arg(long)]
    seed: Option<u64>,
    /// Only tests whose name contains this
    filter: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if peers::build_slow()? == Peers::NoGo {
        bail!("there is nothing to compare with without Go");
    }
    for (package, tests) in [("kvstore-server", "differential"), ("operator", "it")] {
        let mut command = repo::cargo();
        command.args(["test", "--quiet", "--locked", "--package", package, "--test", tests]);
        command.args(&args.filter);
        command
            .args(["--", "--show-output", "--include-ignored"])
            .env("CAUSEWAY_DIFF_OPS", args.operations.to_string());
        if let Some(seed) = args.seed {
            command.env("CAUSEWAY_DIFF_SEED", seed.to_string());
        }
        repo::run(&mut command)?;
    }
    setup::run(setup::Purpose::Test)?;
    repo::build_binaries()?;
    // This example simulates fifty of our nodes without a kernel.
    repo::run(repo::cargo().args([
        "build",
        "--quiet",
        "--locked",
        "--package",
        "agent",
        "--example",
        "simulated_nodes",
    ]))?;
    let mut command = test::sandboxed(&repo::cargo());
    command.args(["test", "--quiet", "--locked", "--package", "tests", "--test", "it", "--", "--show-output"]);
    command.arg("--include-ignored");
    match &args.filter {
        Some(filter) => command.arg(filter),
        None => command.args(TESTS),
    };
    repo::run(command.env("CAUSEWAY_INTEROP", "1"))
}

//! Checks what the compiler does not check. Each rule is a function from a source tree to complaints, and has
//! a fixture that it must reject.

use anyhow::{Result, bail};

use crate::test::{self, Accounts, Build, Suite};
use crate::{codegen, ebpf, metadata, repo, web};

mod assertions;
mod clock;
mod deny;
mod edges;
mod logs;
mod reachable;
mod style;
mod unsafety;

/// How the linters run.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Write what clippy costs to tests/costs.tsv, if it has not run in this checkout before
    #[arg(long)]
    record: bool,
}

/// Runs every rule.
pub(crate) fn run(args: &Args) -> Result<()> {
    let accounts = Accounts::open(args.record)?;
    run_quick_rules()?;
    let scope = [&repo::WHOLE_WORKSPACE[..], &repo::TEST_FEATURES, &["--all-targets"]].concat();
    accounts.build(Build {
        name: "clippy",
        suite: Suite::Tidy,
        command: style::clippy(&repo::root().join("Cargo.toml"), &scope),
        is_cold: !test::has_checked(&repo::target()),
        is_in_background: false,
    })?;
    accounts.print();
    accounts.check(Some(Suite::Tidy))
}

/// Fails with all complaints.
fn run_quick_rules() -> Result<()> {
    let root = repo::root();
    let metadata = metadata::read()?;
    let mut complaints = Vec::new();
    complaints.extend(edges::check(&metadata));
    complaints.extend(reachable::check(root)?);
    complaints.extend(unsafety::check(root)?);
    complaints.extend(assertions::check(root, &metadata)?);
    complaints.extend(logs::check(root)?);
    complaints.extend(test::check_left_out(root, &metadata)?);
    complaints.extend(clock::check(root)?);
    complaints.extend(clock::check_release()?);
    complaints.extend(codegen::stale(root, &metadata)?);
    if ebpf::is_stale()? {
        complaints.push(
            "ebpf/objects: built of other sources than ebpf/ has: run cargo xtask ebpf, and commit both".to_owned(),
        );
    }
    complaints.extend(web::check()?);
    complaints.extend(deny::check(root, &metadata)?);
    complaints.extend(style::check_formatting(&root.join("Cargo.toml"), true));
    complaints.extend(style::check_formatting(&root.join("ebpf/programs/Cargo.toml"), false));
    complaints.extend(style::check_go(root));
    if !complaints.is_empty() {
        bail!("tidy:\n  {}", complaints.join("\n  "));
    }
    Ok(())
}

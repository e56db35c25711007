//! Checks what the compiler does not check. Each rule is a function from a source tree to complaints, and has
//! a fixture that it must reject.

use std::process::Command;

use anyhow::{Result, bail};

use crate::{codegen, ebpf, metadata, repo, web};

mod assertions;
mod clock;
mod deny;
mod edges;
mod logs;
mod reachable;
mod style;
mod unsafety;

/// Runs every rule.
pub(crate) fn run() -> Result<()> {
    run_without_clippy()?;
    repo::run(&mut clippy())
}

/// The one rule that takes minutes.
pub(crate) fn clippy() -> Command {
    style::clippy(&repo::root().join("Cargo.toml"), &["--workspace", "--all-targets", "--locked"])
}

/// Runs the other rules; fails with all complaints.
pub(crate) fn run_without_clippy() -> Result<()> {
    let root = repo::root();
    let metadata = metadata::read()?;
    let mut complaints = Vec::new();
    complaints.extend(edges::check(&metadata));
    complaints.extend(reachable::check(root)?);
    complaints.extend(unsafety::check(root)?);
    complaints.extend(assertions::check(root, &metadata)?);
    complaints.extend(logs::check(root)?);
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

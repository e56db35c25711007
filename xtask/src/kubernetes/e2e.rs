//! Prepares `cargo xtask test --e2e`: Kubernetes' tests, and the images of their clusters.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

use anyhow::Result;

use super::{directory, install_nodes};
use crate::image::{self, Image};
use crate::{peers, repo, setup};

/// Returns the command that runs the tests on a release build, or that only removes what they have left.
pub(crate) fn command(is_down: bool) -> Result<Command> {
    if is_down { repo::build(&["testbed"]) } else { prepare() }?;
    let mut command = Command::new(repo::target().join("debug/testbed"));
    command.arg("kubeadm").arg("--dir").arg(repo::target().join("e2e")).args(is_down.then_some("--down"));
    Ok(command)
}

fn prepare() -> Result<()> {
    install_nodes(&[
        "agnhost",
        "coredns",
        "webhook",
        "e2e.test",
        "mcs-conformance.test",
        "ginkgo",
        "regression-issue-74839",
    ])?;
    setup::run(setup::Purpose::E2e)?;
    repo::build_binaries()?;
    repo::build_release()?;
    repo::run(Command::new("bash").args(["-c", include_str!("images.sh"), "images.sh"]).arg(repo::target()))?;
    let built = |name: &str| repo::target().join("release").join(name);
    let programs = &[("causeway", &*built("causeway")), ("causeway-cni", &*built("causeway-cni"))];
    let archive = directory().join("images/nodes/causeway.tar");
    Image { name: image::NAME, programs, entrypoint: &["causeway"], is_compressed: false }.write(&archive)?;
    // Results count for as long as this stays the same.
    let mut version = DefaultHasher::new();
    let tests =
        [repo::target().join("debug/testbed"), peers::binary("e2e.test"), peers::binary("mcs-conformance.test")];
    for file in repo::files(&repo::root().join("deploy/helm"))?.iter().chain([&archive]).chain(&tests) {
        fs::read(file)?.hash(&mut version);
    }
    Ok(fs::write(directory().join("images/version"), format!("{:016x}", version.finish()))?)
}

//! `cargo xtask test --random-faults`: `causeway chaos run random` on real nodes, with three members, WireGuard, Hubble and an
//! HTTP rule. It takes a release build, because the probes of five nodes must not wait for a core.

use anyhow::{Context, Result};

use super::{install_nodes, stage_command, write_image};
use crate::{image, repo};

pub(crate) fn run(is_long: bool) -> Result<()> {
    install_nodes(&[])?;
    repo::build_release()?;
    write_image("release", "causeway", image::NAME)?;
    let stage = || stage_command("release");
    repo::run(stage().args(["--keep", "--until=pods", "--enable-wireguard"]))
        .and_then(|()| repo::run(stage().arg("--only=random-faults").args(is_long.then_some("--long"))))
        .context("the clusters still run: remove them with `cargo xtask demo --kubernetes --down`")?;
    repo::run(stage().arg("--down"))
}

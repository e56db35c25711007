//! Finds Node, or installs it below `target/`. Debian 12 has version 18, which is too old for the tests in Chromium.

use std::env;
use std::ffi::OsString;
use std::process::Command;

use anyhow::{Context, Result};

use crate::repo;

pub(crate) const NO_NODE: &str = "Hubble's page needs Node 26 or newer with npm: install them, or micromamba";
const OLDEST: u32 = 26;
const PACKAGE: &str = "nodejs=26";

/// A `PATH` that has Node and npm; none if they are missing and cannot be installed.
pub(crate) fn find() -> Result<Option<OsString>> {
    let (prefix, inherited) = (repo::target().join("node"), env::var_os("PATH").unwrap_or_default());
    let path = env::join_paths(std::iter::once(prefix.join("bin")).chain(env::split_paths(&inherited)))?;
    let version = |program: &str| repo::output(Command::new(program).arg("--version").env("PATH", &path)).ok();
    let major = version("node").and_then(|text| text.strip_prefix('v')?.split('.').next()?.parse::<u32>().ok());
    if major >= Some(OLDEST) && version("npm").is_some() {
        return Ok(Some(path));
    }
    if version("micromamba").is_none() {
        return Ok(None);
    }
    eprintln!("setup: installing {PACKAGE}");
    let mut command = Command::new("micromamba");
    command.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]).arg(prefix).arg(PACKAGE);
    repo::run(&mut command).context("install Node from conda-forge")?;
    Ok(Some(path))
}

//! Where the chart is, and the programs that `cargo xtask` installs.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::Binaries;

/// The Helm chart of this checkout.
pub const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/helm/causeway");

/// The build directory.
pub(super) fn target() -> Result<PathBuf> {
    let causeway = Binaries::beside_us()?.causeway;
    causeway.ancestors().nth(2).map(Path::to_owned).context("the binaries are in target/PROFILE")
}

/// The path of a program of Kubernetes, or of Helm.
pub fn program(name: &str) -> Result<String> {
    let target = target()?;
    let found =
        ["kubernetes/bin", "peers"].iter().map(|folder| target.join(folder).join(name)).find(|file| file.exists());
    Ok(found
        .with_context(|| format!("{name} is missing: `cargo xtask test --peers` installs it"))?
        .display()
        .to_string())
}

/// The files with the CustomResourceDefinitions of Gateway API.
pub fn gateway_api_definitions() -> Result<std::fs::ReadDir> {
    let files = std::fs::read_dir(target()?.join("kubernetes/gateway-api"));
    files.context("`cargo xtask test --peers` gets the definitions of Gateway API, with Go")
}

/// The folder with the CustomResourceDefinitions of Karpenter.
pub(super) fn karpenter_definitions() -> Result<PathBuf> {
    Ok(target()?.join("kubernetes/karpenter"))
}

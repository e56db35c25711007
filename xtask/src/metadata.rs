//! The crates of the workspace as cargo describes them.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::repo;

/// `cargo metadata` of the workspace.
pub(crate) fn read() -> Result<Value> {
    let text = repo::output(repo::cargo().args(["metadata", "--format-version", "1", "--locked"]))?;
    serde_json::from_str(&text).context("read cargo metadata")
}

/// The packages of the workspace.
pub(crate) fn members(metadata: &Value) -> impl Iterator<Item = &Value> {
    let packages = metadata["packages"].as_array().into_iter().flatten();
    // Our packages have no source, because they come from this tree.
    packages.filter(|package| package["source"].is_null())
}

/// A package's folder below the workspace root.
pub(crate) fn folder(metadata: &Value, package: &Value) -> String {
    let root = metadata["workspace_root"].as_str().unwrap_or_default();
    let manifest = Path::new(package["manifest_path"].as_str().unwrap_or_default());
    let folder = manifest.parent().unwrap_or(Path::new(""));
    folder.strip_prefix(root).unwrap_or(folder).display().to_string()
}

/// The crates of ours that a package uses, without development dependencies.
pub(crate) fn own_dependencies(package: &Value) -> Vec<&str> {
    let dependencies = package["dependencies"].as_array().into_iter().flatten();
    let ours = dependencies.filter(|dependency| dependency["path"].is_string() && dependency["kind"].is_null());
    let mut names: Vec<_> = ours.filter_map(|dependency| dependency["name"].as_str()).collect();
    names.sort_unstable();
    names
}

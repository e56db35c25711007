//! Checks that no `debug_assert!` is compiled away in tests: the profile turns debug assertions on only for some crates.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{metadata, repo};

/// The files with a debug assertion that never runs.
pub(super) fn check(root: &Path, metadata: &Value) -> Result<Vec<String>> {
    let manifest: toml::Table = fs::read_to_string(root.join("Cargo.toml"))?.parse().context("read Cargo.toml")?;
    let mut complaints = Vec::new();
    for package in metadata::members(metadata) {
        let name = package["name"].as_str().unwrap_or_default();
        if name == "xtask" || has_assertions(&manifest, name) {
            continue;
        }
        let files = repo::files(&root.join(metadata::folder(metadata, package)))?;
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
            if asserts_in_debug_builds(&fs::read_to_string(file)?) {
                let file = file.strip_prefix(root).unwrap_or(file).display();
                complaints.push(format!("{file}: tests do not run this: set {name}.debug-assertions in Cargo.toml"));
            }
        }
    }
    Ok(complaints)
}

fn has_assertions(manifest: &toml::Table, package: &str) -> bool {
    let path = ["dev", "package", package, "debug-assertions"];
    let setting =
        manifest.get("profile").and_then(|profiles| path.iter().try_fold(profiles, |table, key| table.get(key)));
    setting.and_then(toml::Value::as_bool) == Some(true)
}

fn asserts_in_debug_builds(text: &str) -> bool {
    ["debug_assert!", "debug_assert_eq!", "debug_assert_ne!", "debug_assertions"].iter().any(|word| text.contains(word))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_assertion_in_a_crate_without_them_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("Cargo.toml"), "[profile.dev.package]\non.debug-assertions = true\n").unwrap();
        let package = |name: &str| {
            fs::create_dir(root.path().join(name)).unwrap();
            fs::write(root.path().join(name).join("lib.rs"), "debug_assert!(false);").unwrap();
            json!({"name": name, "manifest_path": root.path().join(name).join("Cargo.toml")})
        };
        let metadata = json!({"workspace_root": root.path(), "packages": [package("on"), package("off")]});
        let complaints = check(root.path(), &metadata).unwrap();
        assert_eq!(complaints, ["off/lib.rs: tests do not run this: set off.debug-assertions in Cargo.toml"]);
    }
}

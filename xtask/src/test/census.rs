//! Compares the tests in the sources with those in the built binaries. That finds a test which the compiler has dropped,
//! whether a condition, a macro or a custom harness hides it.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::binaries::Binary;
use super::left_out::is_test_attribute;
use crate::repo;

/// Fails if a test function below `root` is in no binary of its crate.
pub(super) fn check(root: &Path, binaries: &[Binary]) -> Result<()> {
    let mut unclaimed: Vec<(&Path, &str)> = Vec::new();
    for binary in binaries {
        let functions = binary.tests.iter().filter_map(|test| test.name.rsplit("::").next());
        unclaimed.extend(functions.map(|function| (binary.folder.as_path(), function)));
    }
    let mut missing = Vec::new();
    for file in repo::files(root)?.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
        let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
        let folder = file.ancestors().find(|folder| folder.join("Cargo.toml").exists()).unwrap_or(root);
        for function in test_functions(&text) {
            // Modules of a crate may have tests of the same name, so each entry of a binary counts once.
            match unclaimed.iter().position(|entry| *entry == (folder, function)) {
                Some(index) => drop(unclaimed.swap_remove(index)),
                None => missing.push(format!("{}: {function}", file.strip_prefix(root)?.display())),
            }
        }
    }
    ensure!(
        missing.is_empty(),
        "no test binary has these tests; look for a #[cfg], or for `harness = false`:\n  {}",
        missing.join("\n  ")
    );
    Ok(())
}

/// Without those whose name a macro supplies.
fn test_functions(text: &str) -> Vec<&str> {
    let mut functions = Vec::new();
    let mut is_marked = false;
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        is_marked |= is_test_attribute(line);
        if let Some((_, rest)) = line.split_once("fn ").filter(|_| is_marked) {
            functions.extend(rest.split('(').next().filter(|name| !name.contains('$')));
            is_marked = false;
        }
    }
    functions
}

#[cfg(test)]
mod tests {
    use super::super::binaries::Test;
    use super::*;

    #[test]
    fn a_test_that_the_compiler_has_dropped_is_named_even_beside_one_of_the_same_name() {
        let root = tempfile::tempdir().unwrap();
        let source = "#[test]\nfn parses() {}\nfn helper() {}\nproptest! {\n#[test]\nfn parses(a in any()) {}\n}";
        fs::write(root.path().join("lib.rs"), source).unwrap();
        let check_with = |names: &[&str]| {
            let tests = names.iter().map(|&name| Test { name: name.to_owned(), is_ignored: false }).collect();
            let binary = Binary { name: "lib".to_owned(), path: "binary".into(), folder: root.path().into(), tests };
            check(root.path(), &[binary])
        };
        check_with(&["a::parses", "b::parses"]).unwrap();
        assert!(check_with(&["a::parses"]).unwrap_err().to_string().ends_with(":\n  lib.rs: parses"));
    }
}

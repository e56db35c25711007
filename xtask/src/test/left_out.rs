//! Finds in the sources what CI leaves out, and checks that `cargo xtask test --all` runs every test of the repository.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use super::{guest, suites};
use crate::{metadata, peers, repo};

/// Tests read this variable to learn that they should run in full.
const VARIABLE: &str = "\"CAUSEWAY_TEST_LONG\"";
/// The functions by which the tests of `tests/it/` depend on it.
const CALLS: [&str; 2] = ["is_long()", ".long_step("];
/// The line above each such place begins with this, and says what `--long` adds there.
const NOTE: &str = "// --long: ";

/// What one file leaves out.
#[derive(Debug, Default, PartialEq)]
struct Findings {
    added_by_long: Vec<String>,
    complaints: Vec<String>,
}

pub(super) fn print_what_long_adds(root: &Path) -> Result<()> {
    println!("--long runs the tests of CI, and adds:");
    for (file, text) in rust_files(root)? {
        scan(&file, &text).added_by_long.iter().for_each(|addition| println!("  {addition}"));
    }
    Ok(())
}

/// A complaint for each test that no suite runs, and for each place that `--long` changes without saying how.
pub(crate) fn check(root: &Path, metadata: &Value) -> Result<Vec<String>> {
    let mut complaints = Vec::new();
    for (file, text) in rust_files(root)? {
        complaints.extend(scan(&file, &text).complaints);
        if text.lines().any(is_test_attribute) && !is_built_for_tests(&file, metadata) {
            complaints.push(format!(
                "{file}: cargo builds no test binary of it: look for `test = false` or `required-features`"
            ));
        }
    }
    for file in repo::files(root)? {
        let name = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        let is_go_test = name.ends_with("_test.go") && !peers::builds_tests_of(file.parent().unwrap_or(root));
        let is_other_test = [".test.ts", ".test.tsx", ".spec.ts", "_test.py"].iter().any(|end| name.ends_with(end));
        if is_go_test || is_other_test {
            complaints.push(format!("{name}: no suite of `cargo xtask test --all` runs it"));
        }
    }
    Ok(complaints)
}

/// Each with its path below the root. xtask only passes the variable on, and its fixtures are wrong on purpose.
fn rust_files(root: &Path) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for file in repo::files(root)? {
        let name = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        if name.ends_with(".rs") && !name.starts_with("xtask/") {
            let text = fs::read_to_string(&file).with_context(|| format!("read {name}"))?;
            files.push((name, text));
        }
    }
    Ok(files)
}

fn scan(file: &str, text: &str) -> Findings {
    let mut findings = Findings::default();
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let mut is_in_doc_code = false;
    for (index, line) in lines.iter().enumerate() {
        let place = format!("{file}:{}", index + 1);
        let doc = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
        if let Some(language) = doc.and_then(|doc| doc.trim().strip_prefix("```").or(doc.trim().strip_prefix("~~~"))) {
            if !is_in_doc_code && language != "text" {
                findings.complaints.push(format!("{place}: doc tests are not run: make it a test, or mark it `text`"));
            }
            is_in_doc_code = !is_in_doc_code;
        } else if !is_in_doc_code && begins_indented_doc_code(&lines[..=index]) {
            findings.complaints.push(format!("{place}: doc tests are not run: make it a test, or fence it as `text`"));
        } else if line.starts_with("/**") || line.starts_with("/*!") {
            findings.complaints.push(format!("{place}: a doc test in a block comment would not run: write ///"));
        } else if makes_tests_conditional(&lines, index) {
            findings
                .complaints
                .push(format!("{place}: #[cfg] may remove tests unseen: let a test that cannot run print SKIP"));
        } else if line.starts_with("#[ignore") || (line.starts_with("#[cfg_attr(") && line.contains("ignore")) {
            match ignored_test(line, &lines[index..]) {
                Ok(addition) => findings.added_by_long.extend(addition.map(|test| format!("{file}: {test}"))),
                Err(rule) => findings.complaints.push(format!("{place}: {rule}")),
            }
        } else if is_lost_guest_test(file, &lines[..=index]) {
            let rule =
                "--guest runs only tests of tests/it/ with #[ignore = \"needs --guest: WHY\"]: move or rename it";
            findings.complaints.push(format!("{place}: {rule}"));
        } else if asks_whether_long(&lines[..=index]) {
            match lines[..index].last().and_then(|above| above.strip_prefix(NOTE)) {
                Some(note) => findings.added_by_long.push(format!("{file}: {}", note.trim_end_matches('.'))),
                None => findings.complaints.push(format!("{place}: say in the line above what it adds: {NOTE}...")),
            }
        }
    }
    findings
}

/// Whether the last of these lines begins a block that Markdown takes for code.
fn begins_indented_doc_code(lines: &[&str]) -> bool {
    let [.., above, line] = lines else { return false };
    ["///", "//!"].iter().any(|start| above == start && line.starts_with(&format!("{start}     ")))
}

/// Whether this line puts a condition on a file, a test, or a block that may have tests. The tests of a module in another
/// file are left to [`census`](super::census).
fn makes_tests_conditional(lines: &[&str], index: usize) -> bool {
    let line = lines[index];
    if line.ends_with("[cfg(test)]") || !(line.starts_with("#[cfg(") || line.starts_with("#![cfg(")) {
        return false;
    }
    let item = (index..lines.len()).find(|&at| !precedes_an_item(lines[at]));
    let may_have_tests = |item: usize| {
        let is_container = |word: &str| (word == "mod" && !lines[item].ends_with(';')) || word.ends_with('!');
        lines[item].split_whitespace().any(is_container) || !attributes_of_test(&lines[..=item]).is_empty()
    };
    let has_more_lines = !line.ends_with(']');
    line.starts_with("#!") || has_more_lines || item.is_some_and(may_have_tests)
}

fn precedes_an_item(line: &str) -> bool {
    line.is_empty() || line.starts_with("#[") || line.starts_with("//")
}

/// Whether the last of these lines begins a test or a module that only `--guest` would run, and that it does not find.
fn is_lost_guest_test(file: &str, lines: &[&str]) -> bool {
    let line = lines.last().copied().unwrap_or_default();
    let names = |keyword: &str| line.contains(&guest::ONLY_THERE.replace("::", keyword));
    let attributes = attributes_of_test(lines);
    let is_found = file.starts_with("tests/it/") && attributes.iter().any(|line| line.starts_with("#[ignore"));
    names("mod ") || (names("fn ") && !attributes.is_empty() && !is_found)
}

/// None unless the last of these lines begins a test.
fn attributes_of_test<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let Some((line, above)) = lines.split_last() else { return Vec::new() };
    let attributes: Vec<&str> = above.iter().rev().copied().take_while(|line| precedes_an_item(line)).collect();
    let is_test = line.contains("fn ") && attributes.iter().copied().any(is_test_attribute);
    if is_test { attributes } else { Vec::new() }
}

/// Whether the last of these lines does. The function that only returns the answer does not count.
fn asks_whether_long(lines: &[&str]) -> bool {
    let is_definition = lines.iter().rev().take(2).any(|line| line.contains("fn is_long()"));
    let code = lines.last().and_then(|line| line.split("//").next()).unwrap_or_default();
    !is_definition && (code.contains(VARIABLE) || CALLS.iter().any(|call| code.contains(call)))
}

/// The test and its reason if `--long` runs it, or the rule that its attribute breaks.
fn ignored_test(attribute: &str, following: &[&str]) -> Result<Option<String>, &'static str> {
    let reason =
        attribute.strip_prefix("#[ignore = \"needs ").and_then(|rest| rest.strip_suffix("\"]")?.split_once(": "));
    let (flag, why) = reason.ok_or("write #[ignore = \"needs --long: WHY\"], or the same with --guest")?;
    let name = following.iter().find_map(|line| line.split_once("fn ")?.1.split('(').next()).unwrap_or_default();
    let is_for_guests = format!("::{name}").starts_with(guest::ONLY_THERE);
    match flag {
        _ if !suites::has_flag(flag) => Err("`cargo xtask test --all` has no suite with that flag"),
        "--long" if !is_for_guests => Ok(Some(format!("{name} ({why})"))),
        "--guest" if is_for_guests => Ok(None),
        _ => Err("only --long and --guest run ignored tests, and those of --guest are named in_guest_..."),
    }
}

pub(super) fn is_test_attribute(line: &str) -> bool {
    let line = line.trim();
    line.starts_with("#[test]") || line.starts_with("#[tokio::test")
}

/// Whether the file belongs to a target that `cargo test` builds: the one whose root file is nearest above it.
fn is_built_for_tests(file: &str, metadata: &Value) -> bool {
    let root = Path::new(metadata["workspace_root"].as_str().unwrap_or_default());
    let file = root.join(file);
    let targets = metadata::members(metadata).flat_map(|package| package["targets"].as_array().into_iter().flatten());
    let owners = targets.filter(|target| target["kind"][0] != "custom-build").filter_map(|target| {
        let source = Path::new(target["src_path"].as_str()?);
        let folder = source.parent()?;
        let is_library = target["kind"][0] == "lib";
        let nearness = (source == file, folder.components().count(), is_library);
        file.starts_with(folder).then_some((nearness, target["test"] == true && has_its_features(target)))
    });
    owners.max().is_some_and(|(_, is_tested)| is_tested)
}

/// Cargo silently passes over a target whose required features are off.
fn has_its_features(target: &Value) -> bool {
    let [_, enabled] = repo::TEST_FEATURES;
    let is_enabled = |feature: &Value| enabled.split(',').any(|name| name.rsplit('/').next() == feature.as_str());
    target["required-features"].as_array().into_iter().flatten().all(is_enabled)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ignored_tests_and_full_counts_are_named() {
        let text = "#[test]\n#[ignore = \"needs --long: an hour\"]\nfn storm() {\n// --long: 200 seeds, not 12.\nif is_long() {";
        let added = ["a.rs: storm (an hour)", "a.rs: 200 seeds, not 12"].map(str::to_owned).into();
        assert_eq!(scan("a.rs", text), Findings { added_by_long: added, complaints: Vec::new() });
    }

    #[test]
    fn a_test_or_a_step_that_would_vanish_is_rejected() {
        for (text, complaint) in [
            ("#[ignore]\nfn a() {", "write #[ignore"),
            ("#[cfg_attr(unix, ignore)]\nfn a() {", "write #[ignore"),
            ("#[ignore = \"needs --nightly: slow\"]\nfn a() {", "no suite with that flag"),
            ("#[ignore = \"needs --guest: ESP\"]\nfn a() {", "named in_guest_"),
            ("#[ignore = \"needs --long: slow\"]\nfn in_guest_a() {", "named in_guest_"),
            ("#[test]\n#[ignore = \"needs --guest: ESP\"]\nfn in_guest_a() {", "only tests of tests/it/"),
            ("#[test]\nfn in_guest_a() {", "only tests of tests/it/"),
            ("if var_os(\"CAUSEWAY_TEST_LONG\").is_some() {", "say in the line above"),
            ("#[cfg(windows)]\nproptest! {", "may remove tests"),
            ("/// ~~~\n/// assert!(true);\n/// ~~~", "doc tests are not run"),
            ("/** An example:", "write ///"),
            ("mod in_guest_a;", "only tests of tests/it/"),
            ("#[cfg(feature = \"off\")]\n#[test]\nfn a() {", "may remove tests"),
            ("#[test] // Why.\n#[cfg(windows)]\n// Why.\nfn a() {", "may remove tests"),
            ("#![cfg(feature = \"off\")]\nuse a::b;", "may remove tests"),
            ("#[cfg(all(test, feature = \"off\"))]\nmod tests {", "may remove tests"),
            ("#[cfg(debug_assertions)]\npub(crate) mod checks {", "may remove tests"),
            ("/// An example:\n///\n///     assert!(true);", "doc tests are not run"),
            ("/// ```\n/// assert!(true);\n/// ```", "doc tests are not run"),
        ] {
            let complaints = scan("a.rs", text).complaints;
            assert!(complaints.len() == 1 && complaints[0].contains(complaint), "{text}: {complaints:?}");
        }
    }

    #[test]
    fn tests_outside_of_tested_targets_are_noticed() {
        let target = |kind, path: &str, test| json!({"kind": [kind], "src_path": format!("/w/{path}"), "test": test});
        let targets = [
            target("lib", "a/src/lib.rs", true),
            target("bin", "a/src/main.rs", false),
            target("bench", "a/benches/b.rs", false),
            json!({"kind": ["test"], "src_path": "/w/a/tests/t.rs", "test": true, "required-features": ["off"]}),
        ];
        let metadata = json!({"workspace_root": "/w", "packages": [{"targets": targets}]});
        for (file, is_built) in [
            ("a/src/deep/core.rs", true),
            ("a/src/main.rs", false),
            ("a/benches/b.rs", false),
            ("a/tests/t.rs", false),
            ("ebpf/programs/src/ct.rs", false),
        ] {
            assert_eq!(is_built_for_tests(file, &metadata), is_built, "{file}");
        }
    }
}

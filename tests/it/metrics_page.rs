//! Compares `docs/metrics.md` with the code, and with the metrics that processes serve.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use regex::Regex;
use testbed::kubernetes::CHART;

const PAGE: &str = include_str!("../../docs/metrics.md");

/// Files in which the names of metrics are defined without their common prefix.
const PREFIXES: [(&str, &str); 3] = [
    ("agent/src/metrics.rs", "cilium_clustermesh_remote_cluster_"),
    ("clustermesh-apiserver/src/kvstoremesh/metrics.rs", "cilium_kvstoremesh_"),
    ("operator/src/identity_gc/driver.rs", "cilium_operator_identity_gc_"),
];

/// Returns the name and type of each metric on the page.
fn described() -> BTreeMap<&'static str, &'static str> {
    let row = Regex::new(r"(?m)^\| `([a-z0-9_]+)`(?: †)? \| (gauge|counter|histogram) \|").unwrap();
    row.captures_iter(PAGE).map(|found| found.extract::<2>().1.into()).collect()
}

/// Finds all Rust files of processes and libraries.
fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), entry.file_name().into_string().unwrap());
        let skipped = ["target", "tests", "benches", "testbed", "chaos", "xtask"].contains(&name.as_str());
        if path.is_dir() && !skipped && !name.starts_with('.') {
            sources(&path, found);
        } else if name.ends_with(".rs") && name != "tests.rs" {
            found.push(path);
        }
    }
}

/// Returns the names that are followed by a help text, and those of requests to a store.
fn defined() -> BTreeSet<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let with_help = Regex::new(r#""([a-z][a-z0-9_]*)"\)?,\s*(?:"[A-Z0-9]|help\b)"#).unwrap();
    let whole = Regex::new("^(cilium|causeway|etcd|grpc|hubble|process)_").unwrap();
    let requests = Regex::new(r#"observe_store\([^,]+,\s*"([a-z_]+)""#).unwrap();
    let (mut files, mut names) = (Vec::new(), BTreeSet::new());
    sources(&root, &mut files);
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        if !["prometheus::", "metrics::", "observe_store(", "\"hubble_"].iter().any(|word| code.contains(word)) {
            continue;
        }
        let prefix = PREFIXES.iter().find(|(of, _)| file.ends_with(of)).map_or("", |(_, prefix)| prefix);
        for [name] in with_help.captures_iter(code).map(|found| found.extract().1) {
            names.insert(if whole.is_match(name) { name.to_owned() } else { format!("{prefix}{name}") });
        }
        for [namespace] in requests.captures_iter(code).map(|found| found.extract().1) {
            names.insert(format!("{namespace}_kvstore_operations_duration_seconds"));
        }
    }
    names
}

#[test]
fn the_page_has_every_metric_and_no_other() {
    let (described, defined) = (described(), defined());
    let missing: Vec<_> = defined.iter().filter(|name| !described.contains_key(name.as_str())).collect();
    let gone: Vec<_> = described.keys().filter(|name| !defined.contains(**name)).collect();
    assert!(missing.is_empty() && gone.is_empty(), "docs/metrics.md lacks {missing:?}, and has {gone:?} too much");
}

/// Checks that the page has all metrics of a process, with the correct type.
pub(crate) fn describes(served: &str) -> Result<()> {
    let described = described();
    for line in served.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').unwrap_or((line, ""));
        let on_page = described.get(name);
        ensure!(on_page == Some(&kind), "docs/metrics.md calls {name} {on_page:?}, and it is served as {kind}");
    }
    Ok(())
}

/// An alert rule that is invalid, or uses a wrong metric name, would never fire.
#[test]
fn alert_rules_are_valid_and_ask_for_metrics_that_exist() {
    check_rules(&std::fs::read_to_string(format!("{CHART}/files/alerts.yaml")).unwrap());
}

#[test]
fn the_queries_of_dashboards_are_valid_and_ask_for_metrics_that_exist() {
    let mut rules = "groups:\n- name: panels\n  rules:\n".to_owned();
    for (number, file) in std::fs::read_dir(format!("{CHART}/files/dashboards")).unwrap().enumerate() {
        let dashboard: serde_json::Value =
            serde_json::from_slice(&std::fs::read(file.unwrap().path()).unwrap()).unwrap();
        for panel in dashboard["panels"].as_array().unwrap() {
            rules +=
                &format!("  - record: panel_{number}_{}\n    expr: {}\n", panel["id"], panel["targets"][0]["expr"]);
        }
    }
    check_rules(&rules);
}

fn check_rules(rules: &str) {
    assert!(rules.contains("expr: "), "{rules}");
    let described = described();
    let metric = Regex::new(r"\b(?:cilium|causeway|etcd|hubble)_[a-z_]+").unwrap();
    for expression in rules.lines().filter_map(|line| line.trim().strip_prefix("expr: ")) {
        for name in metric.find_iter(expression) {
            let name = name.as_str().trim_end_matches("_bucket");
            assert!(described.contains_key(name), "{name} is no metric");
        }
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("rules.yaml");
    std::fs::write(&file, rules).unwrap();
    let checked = Command::new("promtool").args(["check", "rules"]).arg(&file).output();
    let checked = checked.expect("promtool is there: `cargo xtask setup` installs it");
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}

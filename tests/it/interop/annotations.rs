//! Our list of Cilium's annotations is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

const LIST: &str = include_str!("../../../state/k8s/src/objects/cilium_annotations.txt");

#[test]
fn each_annotation_of_cilium_has_a_class() {
    let mut go = Command::new("go");
    go.args(["mod", "download", "-json", "github.com/cilium/cilium"]);
    let Ok(found) = go.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/interop/cilium-kvstore")).output() else {
        return println!("SKIP annotations: it needs Go");
    };
    let module: serde_json::Value = serde_json::from_slice(&found.stdout).unwrap();
    let source = std::fs::read_to_string(format!("{}/pkg/annotation/k8s.go", module["Dir"].as_str().unwrap())).unwrap();
    let theirs = annotations(&source);

    let rows = LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut ours = BTreeSet::new();
    for row in rows {
        let words: Vec<&str> = row.split(' ').collect();
        assert!(matches!(words[1..], ["served" | "idle"] | ["missing", _, ..]), "{row}");
        ours.insert(words[0].to_owned());
    }
    assert_eq!(Vec::from_iter(ours.symmetric_difference(&theirs)), [""; 0]);
}

/// The constants of the form `NAME = PREFIX + "TEXT"`.
fn annotations(source: &str) -> BTreeSet<String> {
    let mut prefixes = BTreeMap::new();
    let mut found = BTreeSet::new();
    let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    for (name, value) in code.filter_map(|line| line.split_once(" = ")) {
        match value.split_once(" + ") {
            Some((prefix, rest)) => _ = found.insert(format!("{}{}", prefixes[prefix], rest.trim_matches('"'))),
            None => _ = prefixes.insert(name.trim(), value.trim_matches('"')),
        }
    }
    found
}

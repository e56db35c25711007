//! `causeway policy validate` under a cap on memory. Times are those of the CPU, and are compared with each other.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};
use testbed::Binaries;

use super::objects::{group_times_references, policy, ranges_times_ports};

/// What a command prints, and its CPU time in seconds.
fn capped(words: &[&str], file: &Path) -> Result<(String, f64)> {
    let script = r#"ulimit -d 1000000 -t 60; TIMEFORMAT='%U %S'; time "$@" 2>&1"#;
    let mut command = Command::new("bash");
    command.env("LC_ALL", "C").args(["-c", script, "bash"]).arg(Binaries::beside_us()?.causeway);
    let output = command.args(words).arg(file).output()?;
    let times = String::from_utf8(output.stderr)?;
    Ok((String::from_utf8(output.stdout)?, times.split_whitespace().flat_map(str::parse::<f64>).sum()))
}

fn validate(text: &str) -> Result<(String, f64)> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, text)?;
    capped(&["policy", "validate"], file.path())
}

fn joined(objects: &[Value], between: &str) -> String {
    objects.iter().map(Value::to_string).collect::<Vec<_>>().join(between)
}

/// A list of 300 policies took a hundred times as long as 300 documents.
#[test]
fn lists_and_streams_take_about_as_long_as_documents() {
    let _shared = crate::share_machine();
    // Every other one is refused, so that the lines of fields are needed.
    let one = |at: usize| policy(&format!("p{at}"), [json!({["toEndpoints", "toEndpoint"][at % 2]: [{}]})]);
    let objects: Vec<Value> = (0..2_000).map(one).collect();
    let (_, documents) = validate(&format!("--- ! {}", joined(&objects, "\n--- ! "))).unwrap();
    for (form, text) in [
        ("a YAML list", format!("kind: List\nitems:\n- {}", joined(&objects, "\n- "))),
        ("a JSON list in one line", json!({"kind": "List", "items": objects}).to_string()),
        ("a JSON stream", joined(&objects, "\n")),
    ] {
        let (printed, seconds) = validate(&text).unwrap();
        assert!(printed.contains("policies: 2000 (1000 in force, 0 in part, 1000 refused"), "{form}: {printed:.500}");
        assert!(seconds < 4.0 * documents, "{form} takes {seconds} s, documents take {documents} s");
    }
}

/// 10 KB of aliases took gigabytes.
#[test]
fn every_reader_of_yaml_refuses_aliases_that_stand_for_too_much() {
    let _shared = crate::share_machine();
    let level = |at: usize| format!("a{at}: &a{at} [{}]\n", format!("*a{}, ", at - 1).repeat(10));
    let text = format!("kind: Config\na0: &a0 {}\n{}", "x".repeat(10_000), (1..=5).map(level).collect::<String>());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    for words in [
        &["policy", "validate"][..],
        &["policy", "test"],
        &["kvstore", "serve", "--config-file"],
        &["clustermesh", "status", "--kubeconfig"],
        &["troubleshoot", "kvstore", "--etcd-config"],
    ] {
        let (printed, _) = capped(words, file.path()).unwrap();
        assert!(printed.contains("stand for more than 16 MiB"), "{words:?}: {printed:.500}");
    }
}

/// It said "in force" of a policy for which agents cut the pods off.
#[test]
fn a_policy_that_cannot_fit_is_known_by_counting() {
    let _shared = crate::share_machine();
    let (fits, built) = validate(&ranges_times_ports(11).to_string()).unwrap();
    assert!(fits.starts_with("in force"), "{fits}");
    let (printed, counted) = validate(&ranges_times_ports(1_000).to_string()).unwrap();
    assert!(
        printed.starts_with("refused") && printed.contains("needs 1434001 map entries, and at most 16384"),
        "{printed}"
    );
    assert!(counted < 20.0 * built, "90 times the rows take {counted} s instead of {built} s");
    let (printed, _) = validate(&joined(&group_times_references(10_000), "")).unwrap();
    assert!(printed.contains("1 refused") && printed.contains("more than 1048576 peers"), "{printed}");
}

//! Checks that decisions are made by the clock of `runtime`, and that a release cannot scale this clock.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::repo;

/// Folders whose code makes no decision of a running process: commands that a person waits for, the clock itself, and tests.
const ELSEWHERE: [&str; 5] = ["base/runtime/", "chaos/", "cli/", "tests/", "xtask/"];

/// Files that only measure how long something takes, wait for the machine, or show the time to people.
const MEASURE: [&str; 19] = [
    "agent/src/propagation.rs",
    "agent/src/endpoint_history.rs",
    "agent/src/preflight/directory.rs",
    "agent/src/status/maps.rs",
    "base/certificates/src/authority.rs",
    "clustermesh-apiserver/src/kvstoremesh/process.rs",
    "hubble/flows/src/transport/tls.rs",
    "network/datapath/src/events.rs",
    "network/datapath/src/flows.rs",
    "network/datapath/src/journal.rs",
    "network/datapath/src/load.rs",
    "network/datapath/src/measure/generator.rs",
    "network/health/src/probe.rs",
    "network/traffic/src/egress_gateway/liveness.rs",
    "kvstore/client/src/client.rs",
    "kvstore/client/src/etcd.rs",
    "kvstore/client/src/fake.rs",
    "operator/src/identity_gc/driver.rs",
    "state/reflector/src/snapshot.rs",
];

/// The parts of the store that give the time to its core. As etcd does, it serves by the machine's clock.
const STORE_DRIVERS: [&str; 10] = [
    "kvstore/server/src/audit.rs",
    "kvstore/server/src/backups.rs",
    "kvstore/server/src/bench_core.rs",
    "kvstore/server/src/driver",
    "kvstore/server/src/edge/",
    "kvstore/server/src/metrics",
    "kvstore/server/src/server",
    "kvstore/server/src/snapshot/source.rs",
    "kvstore/server/src/tokens/jwt.rs",
    "kvstore/server/src/transport",
];

/// Lines that read another clock than that of `runtime`.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut complaints = Vec::new();
    for file in repo::files(root)? {
        let relative = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        let is_test = relative.ends_with("tests.rs") || relative.contains("/tests/");
        let is_code = relative.ends_with(".rs") && relative.contains("/src/") && !is_test;
        if !is_code || ELSEWHERE.iter().chain(&MEASURE).chain(&STORE_DRIVERS).any(|place| relative.starts_with(place)) {
            continue;
        }
        let text = fs::read_to_string(&file).with_context(|| format!("read {relative}"))?;
        // Tests may read any clock. They end a file, unless they are in one of their own.
        let code = (1..).zip(text.lines()).take_while(|(_, line)| *line != "mod tests {");
        complaints.extend(code.filter(|(_, line)| reads_a_clock(line)).map(|(number, _)| {
            format!("{relative}:{number}: a clock of its own: take runtime::now() or runtime::wall(), or list the file")
        }));
    }
    Ok(complaints)
}

fn reads_a_clock(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or_default();
    [concat!("Instant::", "now()"), concat!("SystemTime::", "now()")].iter().any(|read| code.contains(read))
}

/// A complaint if the default features, with which releases are built, let somebody scale the clock.
pub(super) fn check_release() -> Result<Option<String>> {
    Ok(obeys_a_file(&[])?
        .then(|| "a release's clock would obey a file: a default feature leads to causeway/chaos".to_owned()))
}

fn obeys_a_file(features: &[&str]) -> Result<bool> {
    let tree =
        ["tree", "--locked", "--edges", "normal", "--package", "causeway", "--prefix", "none", "--format", "{p} {f}"];
    let text = repo::output(repo::cargo().args(tree).args(features))?;
    let line = text.lines().find(|line| line.starts_with("causeway v"));
    let line = line.context("cargo does not list the binary")?;
    // The features come last, separated by commas.
    Ok(line.rsplit(' ').next().unwrap_or_default().split(',').any(|feature| feature == "chaos"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_with_a_clock_of_its_own_is_rejected_and_its_tests_are_not() {
        let copy = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let file = copy.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        };
        let reads = concat!("let now = Instant::", "now();\n");
        write(
            "state/reflector/src/driver.rs",
            &format!("#[cfg(test)]\nmod fake;\n{reads}#[cfg(test)]\nmod tests {{\n{reads}"),
        );
        write("state/reflector/src/snapshot.rs", reads);
        write("chaos/src/run.rs", reads);
        let complaints = check(copy.path()).unwrap();
        assert_eq!(complaints.len(), 1, "{complaints:?}");
        assert!(complaints[0].starts_with("state/reflector/src/driver.rs:3: a clock of its own"), "{complaints:?}");
    }

    #[test]
    fn only_the_feature_makes_the_clock_obey_a_file() {
        assert!(!obeys_a_file(&[]).unwrap());
        assert!(obeys_a_file(&["--features", "causeway/chaos"]).unwrap());
        assert_eq!(check_release().unwrap(), None);
    }
}

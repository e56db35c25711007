//! `causeway policy test` on the cases of `cli/policy-check/tests/acceptance/`: small policies whose verdicts are written down.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../policy-check/tests/acceptance")
}

fn policy_test(case: &Path) -> Output {
    let mut causeway = Command::new(env!("CARGO_BIN_EXE_causeway"));
    causeway.args(["policy", "test"]).arg(folder().join("cluster.yaml")).arg(case).output().unwrap()
}

#[test]
fn each_case_passes_and_fails_with_a_verdict_turned_round() {
    let files = fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path());
    let cases: Vec<PathBuf> = files.filter(|file| !file.ends_with("cluster.yaml")).collect();
    assert!(cases.len() >= 38);
    let wrong = Path::new(env!("CARGO_TARGET_TMPDIR")).join("turned-round.yaml");
    for case in cases {
        let output = policy_test(&case);
        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{}:\n{printed}", case.display());
        let text = fs::read_to_string(&case).unwrap();
        let (before, last) = text.rsplit_once("verdict: ").unwrap();
        fs::write(
            &wrong,
            format!("{before}verdict: {}}}\n", if last.starts_with("allowed") { "denied" } else { "allowed" }),
        )
        .unwrap();
        assert_eq!(policy_test(&wrong).status.code(), Some(1), "{} with its last verdict turned round", case.display());
    }
}

//! Runs the real program with every file of `tests/bad_inputs/`, as a user would.
//!
//! ```text
//!   rows ──> files ──Case──> a program of its own (Program)      exit code, one line of output, no traces, within 2 s
//!                       └──> the running mesh (Live): keys, manifests, client files ──> its tables
//! ```
//! Files that need neither root nor a mesh run everywhere. The others run only as root.

mod case;
mod certificates;
mod live;
mod program;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use case::{Action, Case};
use live::Live;
use program::Program;

/// The numbers of the kinds of bad input. Each has a folder below `tests/bad_inputs/`. Number 36 has none, because the
/// feature does not exist yet.
const ROWS: [u32; 41] = [
    1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31,
    32, 33, 34, 35, 37, 38, 39, 40, 43, 44,
];

/// Minimum number of files per kind. Fewer would prove little.
const LEAST: usize = 8;

/// As root, an agent that wrongly accepts its input would change this machine, so root runs them in namespaces.
fn run_those_that_need_no_root() {
    let folder = tempfile::tempdir().expect("a folder");
    let program = Program::new(folder.path(), None).expect("a place for programs");
    let cases = cases(&program.variables).expect("the files are valid");
    let alone: Vec<&Case> = cases.iter().filter(|case| !case.needs_root()).collect();
    println!("ran {} of {} files: the others need root", alone.len(), cases.len());
    report(alone.into_iter().map(|case| (case, program.check(case))));
}

#[test]
fn bad_inputs_are_refused() {
    if !nix::unistd::geteuid().is_root() {
        run_those_that_need_no_root();
    }
    let Some(_machine) = crate::lock_machine("bad_inputs") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut live = Live::start(folder.path()).expect("a cluster comes up");
    let program = Program::new(folder.path(), Some(&live)).expect("a place for programs");
    let cases = cases(&program.variables).unwrap();
    let (alone, fed): (Vec<&Case>, Vec<&Case>) =
        cases.iter().partition(|case| matches!(case.action, Action::Causeway(_) | Action::Cni(_)));
    let fed = live.check(&fed);
    let ran = alone.into_iter().map(|case| (case, program.check(case)));
    report(ran.chain(fed));
    live.check_unharmed().expect("the live mesh is unharmed");
    program.check_nothing_published(&live).expect("what was refused is not in etcd");
}

/// Every number has a folder, and every folder has enough files.
#[test]
fn every_row_has_its_files() {
    let variables = BTreeMap::from([("agent", String::new()), ("operator", String::new())]);
    let cases = cases(&variables).unwrap();
    println!("{} rows, {} files", ROWS.len(), cases.len());
}

/// Tests the runner: it must fail whenever any part of the result differs from the expectation.
#[test]
fn wrong_expectations_fail() {
    let folder = tempfile::tempdir().unwrap();
    let program = Program::new(folder.path(), None).unwrap();
    let right = "causeway operator --cluster-id=600\nexit 2\nsays --cluster-id.*600.*at most 511";
    let check = |text: &str| Case::parse("x/y", text, &program.variables).and_then(|case| program.check(&case));
    check(right).unwrap();
    for (wrong, expected) in [
        (right.replace("exit 2", "exit 1"), "exit code 2, not 1"),
        (right.replace("at most", "at least"), "no line says"),
        (right.replace("600\n", "6 --kvstore=etcd --help\n"), "exit code 0"),
        (right.replace("operator", "frob"), "no line says"),
        ("exit 2\nsays x".to_owned(), "nothing is done"),
        ("causeway status\nsays x".to_owned(), "exit code"),
        ("causeway status\nexit 1".to_owned(), "nothing is expected"),
        ("causeway status\nexpect 1".to_owned(), "no directive"),
    ] {
        let error = check(&wrong).map_or_else(|error| format!("{error:#}"), |()| "it passes".to_owned());
        assert!(error.contains(expected), "{wrong}: {error}");
    }
    for (text, expected) in
        [("thread 'main' panicked at src/x.rs:1:2", "panic"), ("error: two lines\nthe rule is here", "no line says")]
    {
        let case = Case::parse("x/y", "causeway x\nexit 1\nsays error\nsays rule", &program.variables).unwrap();
        let error = program::check_text(&case, Some(1), text).unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{text}: {error:#}");
    }
    let few = folder.path().join("few");
    std::fs::create_dir_all(few.join("01-x")).unwrap();
    std::fs::write(few.join("01-x/a.txt"), right).unwrap();
    let error = read_rows(&few, &[1], &program.variables).unwrap_err();
    assert!(error.to_string().contains("1 files, fewer than 8"), "{error:#}");
    for name in ["b", "c", "d", "e", "f", "g", "h"] {
        std::fs::write(few.join(format!("01-x/{name}.txt")), right).unwrap();
    }
    assert_eq!(read_rows(&few, &[1], &program.variables).unwrap().len(), LEAST);
    let error = read_rows(&few, &[1, 2], &program.variables).unwrap_err();
    assert!(error.to_string().contains("row 2 has no folder"), "{error:#}");
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("bad_inputs")
}

/// Returns all cases, or only those whose name contains `$CAUSEWAY_BAD_INPUTS`.
fn cases(variables: &BTreeMap<&str, String>) -> Result<Vec<Case>> {
    let mut cases = read_rows(&folder(), &ROWS, variables)?;
    if let Ok(wanted) = std::env::var("CAUSEWAY_BAD_INPUTS") {
        cases.retain(|case| case.name.contains(&wanted));
        ensure!(!cases.is_empty(), "CAUSEWAY_BAD_INPUTS: no file has {wanted:?} in its name");
    }
    Ok(cases)
}

fn read_rows(folder: &Path, rows: &[u32], variables: &BTreeMap<&str, String>) -> Result<Vec<Case>> {
    let mut found: BTreeMap<u32, Vec<PathBuf>> = BTreeMap::new();
    for entry in std::fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        if !path.is_dir() {
            continue;
        }
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let number = name.split('-').next().and_then(|number| number.parse().ok());
        let number: u32 = number.with_context(|| format!("{name} does not begin with the number of a row"))?;
        ensure!(rows.contains(&number), "{name} is no row of the catalogue");
        let mut files = Vec::new();
        for file in std::fs::read_dir(&path)? {
            files.push(file?.path());
        }
        files.sort();
        ensure!(files.len() >= LEAST, "{name} has {} files, fewer than {LEAST}", files.len());
        ensure!(found.insert(number, files).is_none(), "row {number} has two folders");
    }
    if let Some(missing) = rows.iter().find(|row| !found.contains_key(row)) {
        bail!("row {missing} has no folder");
    }
    found.values().flatten().map(|file| Case::read(file, variables)).collect()
}

fn report<'a>(results: impl Iterator<Item = (&'a Case, Result<()>)>) {
    let (mut files, mut rows, mut failed) = (0, std::collections::BTreeSet::new(), Vec::new());
    for (case, result) in results {
        files += 1;
        rows.insert(case.name.split('/').next().unwrap_or_default());
        if let Err(error) = result {
            failed.push(format!("{}: {error:#}", case.name));
        }
    }
    println!("bad inputs: {} rows, {files} files, {} failed", rows.len(), failed.len());
    assert!(failed.is_empty(), "{} of {files} files are not answered as expected: {failed:#?}", failed.len());
}

//! Tests compatibility with earlier releases: today's build must open the data that they wrote, and still offer
//! everything that they offered.
//!
//! `tests/released/` has a folder for each release. Its README describes the files, and how to add those of the next
//! release.

mod archive;
mod formats;
mod help;
mod hosts;
pub(crate) mod kubernetes;
mod maps;
mod members;
mod mesh;
mod offered;
mod programs;
mod server;
mod store;

use std::path::{Path, PathBuf};

use testbed::Binaries;

/// Set this variable to `NAME=FOLDER` to write the fixtures of a release, from the binaries in that folder.
pub(crate) const WRITE: &str = "CAUSEWAY_WRITE_RELEASE";

pub(crate) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released")
}

/// Returns the folders of all releases.
fn releases() -> Vec<PathBuf> {
    let folder = folder();
    let entries = std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    found.sort();
    assert!(!found.is_empty(), "{} has no release", folder.display());
    found
}

/// Returns the Helm charts of the releases that had one.
pub(crate) fn charts() -> Vec<PathBuf> {
    let charts: Vec<PathBuf> = releases().iter().map(|it| it.join("chart.tgz")).filter(|it| it.exists()).collect();
    assert!(!charts.is_empty(), "no release has a chart");
    charts
}

/// Prints the map `bandwidth` for `maps-limits.txt`. Only a guest's kernel fills it, and a guest can write no file.
pub(crate) fn print_limits(node: &testbed::NodePlan) {
    let all = maps::Maps::dump(&node.bpf_root.join("maps"));
    let mut lines = all.lines().skip_while(|line| !line.starts_with("bandwidth"));
    let heading = lines.next();
    heading.into_iter().chain(lines.take_while(|line| line.starts_with(' '))).for_each(|line| println!("{line}"));
}

/// Tests that fixtures for the next release can be written. If no release is given, writes and reads those of the
/// current build.
#[test]
fn a_release_can_be_written_down() {
    let asked = std::env::var(WRITE).ok();
    let scratch = tempfile::tempdir().unwrap();
    let (into, binaries) = match &asked {
        Some(text) => {
            let (name, folder) = text.split_once('=').unwrap_or_else(|| panic!("{WRITE}={text}: expected NAME=FOLDER"));
            let binary = |name: &str| Path::new(folder).join(name).canonicalize().unwrap();
            let binaries = Binaries { causeway: binary("causeway"), cni: binary("causeway-cni") };
            (self::folder().join(name), binaries)
        }
        None => (scratch.path().to_owned(), Binaries::beside_us().unwrap()),
    };
    std::fs::create_dir_all(&into).unwrap();
    crate::without_mesh(store::write(&binaries.causeway, &into));
    offered::write(&binaries.causeway, &into);
    if asked.is_some() {
        let _machine = crate::lock_machine("released").expect("a release is written down as root, without --quick");
        mesh::write(&binaries, &into).unwrap();
    } else {
        crate::without_mesh(store::opens(&binaries.causeway, &into));
    }
}

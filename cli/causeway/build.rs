//! Lists the files of the Helm chart, which `causeway install` has built in, and makes debug builds start faster.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let is = |variable, value| env::var(variable).is_ok_and(|found| found == value);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        // Tests start this binary thousands of times, and each start would apply its 750,000 relocations. Releases stay
        // position-independent.
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    let folder = |variable| PathBuf::from(env::var_os(variable).expect("Cargo sets it"));
    let chart = folder("CARGO_MANIFEST_DIR").join("../../deploy/helm/causeway");
    println!("cargo::rerun-if-changed=../../deploy/helm/causeway");
    let mut paths = Vec::new();
    walk(&chart, &mut paths)?;
    paths.sort();
    let entry = |path: &PathBuf| {
        let name = path.strip_prefix(&chart).expect("it was found there");
        format!(
            "({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/../../deploy/helm/causeway/\", {name:?}))),\n"
        )
    };
    fs::write(folder("OUT_DIR").join("chart.rs"), format!("&[{}]", paths.iter().map(entry).collect::<String>()))
}

fn walk(folder: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        match entry?.path() {
            path if path.is_dir() => walk(&path, paths)?,
            path => paths.push(path),
        }
    }
    Ok(())
}

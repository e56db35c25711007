//! Builds and checks Hubble's web page.
//!
//! Its files are committed in `hubble/web/built/` with a hash of their sources. So only those who change or check the page
//! need Node.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{repo, setup};

/// The crate of the page.
pub(crate) const FOLDER: &str = "hubble/web";
const HASH: &str = "built/sources.hash";

/// Builds the page, and records the hash.
pub(crate) fn build() -> Result<()> {
    let path = setup::node()?.context(setup::NO_NODE)?;
    repo::run(npm(&path)?.args(["run", "--silent", "build"]))?;
    fs::write(folder().join(HASH), hash(&folder())?).context("record the hash of the page's sources")
}

/// Complains if the committed files are out of date, and about what tsc and Biome find.
pub(crate) fn check() -> Result<Vec<String>> {
    let mut complaints = Vec::from_iter(stale(&folder())?);
    match setup::node()? {
        Some(path) => {
            let checked = repo::run(npm(&path)?.args(["run", "--silent", "check"]));
            complaints.extend(checked.err().map(|error| format!("{FOLDER}/ui: {error}: see above")));
        }
        None if std::env::var_os("CI").is_some() => complaints.push(setup::NO_NODE.to_owned()),
        None => eprintln!("tidy: types and style of the page are not checked: {}", setup::NO_NODE),
    }
    Ok(complaints)
}

/// Installs what the tests in Chromium need. Returns the `PATH` with which they find Node.
pub(crate) fn install_browser() -> Result<OsString> {
    setup::run(setup::Purpose::Browser)?;
    let path = setup::node()?.context(setup::NO_NODE)?;
    npm(&path)?;
    Ok(path)
}

fn folder() -> PathBuf {
    repo::root().join(FOLDER)
}

/// A command of npm in the page's folder. The packages of the lock file are installed first, if they are not there.
fn npm(path: &OsString) -> Result<Command> {
    let ui = folder().join("ui");
    let command = || {
        let mut npm = Command::new("npm");
        npm.current_dir(&ui).env("PATH", path);
        npm
    };
    let (wanted, installed) = (ui.join("package-lock.json"), ui.join("node_modules/.installed-lock.json"));
    if fs::read(&wanted).ok() != fs::read(&installed).ok() {
        repo::run(command().args(["ci", "--include=dev", "--no-audit", "--no-fund", "--loglevel=error"]))?;
        fs::copy(wanted, installed).context("record which packages of npm are installed")?;
    }
    Ok(command())
}

fn stale(folder: &Path) -> Result<Option<String>> {
    let is_stale = fs::read_to_string(folder.join(HASH)).unwrap_or_default() != hash(folder)?;
    Ok(is_stale
        .then(|| format!("{FOLDER}/built: not what the sources in ui/ make: run cargo xtask web, and commit both")))
}

/// FNV-1a over the sources and over what was built of them, so that a bad merge of the latter shows too.
fn hash(folder: &Path) -> Result<String> {
    let settings = ["build.js", "package-lock.json", "tsconfig.json"].map(|name| folder.join("ui").join(name));
    let files = [repo::files(&folder.join("ui/src"))?, settings.into(), repo::files(&folder.join("built"))?].concat();
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for file in files.iter().filter(|file| !file.ends_with(HASH)) {
        let name = file.strip_prefix(folder)?.as_os_str().as_encoded_bytes();
        let content = fs::read(file).with_context(|| format!("read {}", file.display()))?;
        for byte in [name, &[0], &content, &[0]].concat() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
    Ok(format!("{hash:016x}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_a_source_or_a_built_file_is_rejected_and_one_of_a_test_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let file = folder.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        };
        let hashed = ["ui/src/styles/a.css", "ui/build.js", "ui/package-lock.json", "ui/tsconfig.json", "built/a.js"];
        for name in hashed {
            write(name, "old");
        }
        for name in hashed.into_iter().chain(["ui/tests/all.ts"]) {
            write(HASH, &hash(folder.path()).unwrap());
            write(name, "new");
            assert_eq!(stale(folder.path()).unwrap().is_some(), hashed.contains(&name), "{name}");
        }
    }
}

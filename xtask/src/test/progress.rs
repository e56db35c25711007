//! Remembers what has passed, so that a run of hours goes on after an interruption. A change of any source,
//! of the compiler or of its settings forgets it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result};

use crate::repo;

pub(super) struct Progress {
    /// It has a file for each thing that has passed.
    folder: PathBuf,
    root: PathBuf,
    /// As the run began.
    sources: BTreeMap<PathBuf, Stamp>,
}

#[derive(PartialEq)]
struct Stamp {
    changed: SystemTime,
    mode: u32,
}

impl Progress {
    /// That of the runs with these options, on the sources as they are now.
    pub(super) fn open(options: impl Hash) -> Result<Self> {
        let compiler = repo::output(Command::new("rustc").args(["--version", "--verbose"]).current_dir(repo::root()))?;
        let settings = settings(std::env::vars_os());
        Self::below(&repo::target().join("suites"), repo::root(), (options, compiler, settings))
    }

    pub(super) fn below(folder: &Path, root: &Path, options: impl Hash) -> Result<Self> {
        let sources = sources(root)?;
        let mut hasher = DefaultHasher::new();
        options.hash(&mut hasher);
        for (file, stamp) in &sources {
            fs::read(file).with_context(|| format!("read {}", file.display()))?.hash(&mut hasher);
            (file, stamp.mode).hash(&mut hasher);
        }
        let folder = folder.join(format!("{:016x}", hasher.finish()));
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        Ok(Self { folder, root: root.to_owned(), sources })
    }

    /// What was noted when it passed.
    pub(super) fn passed(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.file(name)).ok()
    }

    /// Tests read sources while they run, so nothing is noted once one has changed, even if the change was undone.
    pub(super) fn note_passed(&self, name: &str, note: &str) -> Result<()> {
        if let Some(file) = self.changed_source()? {
            println!("{} has changed during this run, so the next one repeats {name}", file.display());
            return Ok(());
        }
        let draft = self.folder.join("draft");
        fs::write(&draft, note).and_then(|()| fs::rename(&draft, self.file(name))).context("note what has passed")
    }

    /// The next run begins anew.
    pub(super) fn forget(self) -> Result<()> {
        fs::remove_dir_all(&self.folder).with_context(|| format!("remove {}", self.folder.display()))
    }

    fn changed_source(&self) -> Result<Option<PathBuf>> {
        let now = sources(&self.root)?;
        let mut files = self.sources.keys().chain(now.keys());
        Ok(files.find(|file| self.sources.get(*file) != now.get(*file)).cloned())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name.replace('/', "%"))
    }
}

/// The variables that change what is built or tested, such as a profile or a seed.
fn settings(variables: impl Iterator<Item = (OsString, OsString)>) -> BTreeMap<OsString, OsString> {
    let is_for_builds = |name: &str| {
        name.ends_with("RUSTFLAGS")
            || ["CARGO_PROFILE_", "CARGO_BUILD_", "RUSTC"].iter().any(|start| name.starts_with(start))
    };
    let counts = |name: &str| is_for_builds(name) || is_read_by_tests(name);
    variables.filter(|(name, _)| counts(&name.to_string_lossy())).collect()
}

/// Such variables shorten tests, or let them rewrite what they expect.
pub(super) fn is_read_by_tests(variable: &str) -> bool {
    ["CAUSEWAY_", "PROPTEST_", "UPDATE_EXPECT"].iter().any(|start| variable.starts_with(start))
}

fn sources(root: &Path) -> Result<BTreeMap<PathBuf, Stamp>> {
    let files = repo::files(root)?.into_iter().filter(|file| !is_output(root, file));
    let with_stamp = |file: PathBuf| {
        // An editor's lock is a link to nothing.
        let metadata = fs::metadata(&file).ok()?;
        Some((file, Stamp { changed: metadata.modified().ok()?, mode: metadata.mode() }))
    };
    Ok(files.filter_map(with_stamp).collect())
}

/// Whether a run writes it: its log, the table of costs with `--record`, or a build folder with another name.
fn is_output(root: &Path, file: &Path) -> bool {
    let is_log = file.extension().is_some_and(|extension| extension == "log" || extension == "out");
    (is_log && file.parent() == Some(root)) || file.ends_with(super::costs::FILE) || file.starts_with(repo::target())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn what_has_passed_counts_only_for_the_same_sources_and_options() {
        let folder = tempfile::tempdir().unwrap();
        let sources = tempfile::tempdir().unwrap();
        let open = |options: &str| Progress::below(folder.path(), sources.path(), options).unwrap();
        open("etcd").note_passed("kvstore/server (test edge)", "3 passed").unwrap();
        assert_eq!(open("etcd").passed("kvstore/server (test edge)").unwrap(), "3 passed");
        assert_eq!(open("etcd").passed("another job"), None);
        assert_eq!(open("embedded").passed("kvstore/server (test edge)"), None);
        let script = fs::File::create(sources.path().join("new.sh")).unwrap();
        assert_eq!(open("etcd").passed("kvstore/server (test edge)"), None);
        open("etcd").note_passed("hosts", "").unwrap();
        script.set_permissions(fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(open("etcd").passed("hosts"), None);
    }

    #[test]
    fn another_profile_is_another_run_and_another_terminal_is_not() {
        let counts = |name: &str| !settings([(name.into(), "1".into())].into_iter()).is_empty();
        for name in [
            "CARGO_PROFILE_DEV_DEBUG_ASSERTIONS",
            "RUSTFLAGS",
            "CARGO_ENCODED_RUSTFLAGS",
            "CAUSEWAY_SEED",
            "PROPTEST_CASES",
        ] {
            assert!(counts(name), "{name}");
        }
        assert!(!counts("SSH_TTY") && !counts("RUST_BACKTRACE"));
    }

    #[test]
    fn a_job_that_may_have_seen_an_undone_change_runs_again() {
        let folder = tempfile::tempdir().unwrap();
        let sources = tempfile::tempdir().unwrap();
        let open = || Progress::below(folder.path(), sources.path(), "").unwrap();
        let source = fs::File::create(sources.path().join("values.yaml")).unwrap();
        let progress = open();
        progress.note_passed("before", "").unwrap();
        source.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        progress.note_passed("after", "").unwrap();
        assert!(open().passed("before").is_some());
        assert!(open().passed("after").is_none());
    }

    #[test]
    fn the_log_of_a_run_and_the_lock_of_an_editor_are_no_sources() {
        let folder = tempfile::tempdir().unwrap();
        let sources = tempfile::tempdir().unwrap();
        let open = || Progress::below(folder.path(), sources.path(), "").unwrap();
        let progress = open();
        fs::write(sources.path().join("nohup.out"), "").unwrap();
        std::os::unix::fs::symlink("nothing", sources.path().join(".#main.rs")).unwrap();
        progress.note_passed("job", "").unwrap();
        assert!(open().passed("job").is_some());
    }
}

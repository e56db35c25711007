//! Remembers what has passed, so that a run of hours goes on after an interruption. A change of any source forgets it.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::repo;

/// A folder with a file for each thing that has passed.
pub(super) struct Progress(PathBuf);

impl Progress {
    /// That of the runs with these options, on the sources as they are now.
    pub(super) fn open(options: impl Hash) -> Result<Self> {
        Self::below(&repo::target().join("suites"), repo::root(), options)
    }

    pub(super) fn below(folder: &Path, sources: &Path, options: impl Hash) -> Result<Self> {
        let mut hasher = DefaultHasher::new();
        options.hash(&mut hasher);
        // `--record` writes the table of costs while it runs.
        for file in repo::files(sources)?.into_iter().filter(|file| !file.ends_with(super::costs::FILE)) {
            fs::read(&file).with_context(|| format!("read {}", file.display()))?.hash(&mut hasher);
            file.hash(&mut hasher);
        }
        let folder = folder.join(format!("{:016x}", hasher.finish()));
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        Ok(Self(folder))
    }

    /// What was noted when it passed.
    pub(super) fn passed(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.file(name)).ok()
    }

    pub(super) fn note_passed(&self, name: &str, note: &str) -> Result<()> {
        let draft = self.0.join("draft");
        fs::write(&draft, note).and_then(|()| fs::rename(&draft, self.file(name))).context("note what has passed")
    }

    /// The next run begins anew.
    pub(super) fn forget(self) -> Result<()> {
        fs::remove_dir_all(&self.0).with_context(|| format!("remove {}", self.0.display()))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.join(name.replace('/', "%"))
    }
}

#[cfg(test)]
mod tests {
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
        fs::write(sources.path().join("new.rs"), "").unwrap();
        assert_eq!(open("etcd").passed("kvstore/server (test edge)"), None);
    }
}

//! The file with the applied objects, and a mark beside it that says whether the next start may rely on it.
//!
//! The mark is an empty file that only changes its name, because that still works on a full disk.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};
use tables::KeptObject;

use crate::applied::applied_name;
use crate::applied_after::preceding_delete;

/// The name of an agent's copy, in its `--lib-dir`.
pub const APPLIED_COPY: &str = "applied.json";

/// The objects of a copy, by the names that they have in the store. An agent that has seen none has no copy.
///
/// # Errors
///
/// When the file cannot be read, or is damaged.
pub fn objects_in_copy(path: &Path) -> io::Result<Vec<KeptObject>> {
    let kept = |(name, object): (_, Value)| KeptObject { name, preceding_delete: preceding_delete(&object) };
    Ok(read(path)?.into_iter().map(kept).collect())
}

fn read(path: &Path) -> io::Result<BTreeMap<Arc<str>, Value>> {
    let list: Value = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        text => serde_json::from_slice(&text?)?,
    };
    let items = list["items"].as_array().into_iter().flatten();
    Ok(items.map(|item| (applied_name(item).into(), item.clone())).collect())
}

pub(crate) struct AppliedCopy {
    path: PathBuf,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum State {
    /// It has all that is in force.
    Current,
    /// A change has taken effect and could not be saved. The file may lack a policy that the kernel has.
    Behind,
    /// An earlier release has left it, which set no mark.
    Unknown,
}

const CURRENT: &str = "current";
const BEHIND: &str = "behind";

impl AppliedCopy {
    pub(crate) fn open(path: PathBuf) -> Self {
        let state = if path.with_extension(BEHIND).exists() {
            State::Behind
        } else if path.with_extension(CURRENT).exists() {
            State::Current
        } else {
            State::Unknown
        };
        Self { path, state }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    /// The objects by their names in the store.
    pub(crate) fn read(&self) -> BTreeMap<Arc<str>, Value> {
        let objects = read(&self.path);
        objects
            .inspect_err(|error| tracing::error!(%error, "the copy of the applied objects is damaged"))
            .unwrap_or_default()
    }

    pub(crate) fn save(&mut self, objects: Vec<&Value>) -> io::Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let saved = atomic_file::write(&self.path, list.to_string(), atomic_file::PRIVATE);
        if saved.is_err() {
            self.mark(State::Behind);
        }
        saved
    }

    /// The store has been listed, and all that it has shown is saved.
    pub(crate) fn confirm(&mut self) {
        self.mark(State::Current);
    }

    fn mark(&mut self, state: State) {
        if std::mem::replace(&mut self.state, state) == state {
            return;
        }
        let (from, to) = if state == State::Current { (BEHIND, CURRENT) } else { (CURRENT, BEHIND) };
        let mark = self.path.with_extension(to);
        let marked = fs::rename(self.path.with_extension(from), &mark).or_else(|_| File::create(&mark).map(drop));
        if let Err(error) = marked {
            tracing::error!(path = %mark.display(), %error, "cannot tell the next start whether to rely on the applied objects");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_start_learns_of_a_save_that_has_failed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("applied.json");
        let at_next_start = || AppliedCopy::open(path.clone()).state();
        let object = json!({"kind": "Namespace", "metadata": {"name": "a"}});
        let mut copy = AppliedCopy::open(path.clone());
        assert_eq!(at_next_start(), State::Unknown);
        copy.confirm();
        assert_eq!(at_next_start(), State::Current);

        fs::create_dir(&path).unwrap();
        copy.save(vec![&object]).unwrap_err();
        assert_eq!(at_next_start(), State::Behind);
        fs::remove_dir(&path).unwrap();
        copy.save(vec![&object]).unwrap();
        assert_eq!(at_next_start(), State::Behind, "the store may have more");
        copy.confirm();
        assert_eq!(at_next_start(), State::Current);
        assert_eq!(copy.read()["Namespace/a"], object);
        assert_eq!(
            objects_in_copy(&path).unwrap(),
            [KeptObject { name: "Namespace/a".into(), preceding_delete: None }]
        );
        fs::write(&path, "{").unwrap();
        objects_in_copy(&path).unwrap_err();
    }
}

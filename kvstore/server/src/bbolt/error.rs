//! Why a database cannot be read: the file, the page, and the rule that it breaks.

use std::{
    io,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BoltError {
    #[error("cannot read {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is damaged on page {page}: {rule}; use another copy", path.display())]
    Damaged { path: PathBuf, page: u64, rule: String },
}

// === impl BoltError ===

impl BoltError {
    pub(super) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}

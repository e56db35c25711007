//! Names whose certificates get no answer, whether or not authentication is on.
//!
//! They are lines of the file beside the trusted authorities that ends in `.revoked`. The store's own users cannot say this, since an
//! empty or restored store lacks them or has old ones.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

/// A name that the file had when its client connected.
#[derive(Debug, Clone)]
pub(crate) struct Revocation {
    file: PathBuf,
    name: Arc<str>,
}

/// Nobody can tell whether a client is revoked.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the revoked names in {}: {source}", file.display())]
pub(super) struct Unreadable {
    file: PathBuf,
    source: io::Error,
}

impl Revocation {
    pub(super) fn find(trusted_ca_file: &Path, name: &Arc<str>) -> Result<Option<Self>, Unreadable> {
        let revocation = Self { file: trusted_ca_file.with_extension("revoked"), name: Arc::clone(name) };
        match revocation.is_listed() {
            Ok(is_listed) => Ok(is_listed.then_some(revocation)),
            Err(source) => Err(Unreadable { file: revocation.file, source }),
        }
    }

    pub(crate) fn holds(&self) -> bool {
        self.is_listed().unwrap_or(true)
    }

    fn is_listed(&self) -> io::Result<bool> {
        match std::fs::read_to_string(&self.file) {
            Ok(names) => Ok(names.trim_start_matches('\u{feff}').lines().any(|name| name.trim() == &*self.name)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

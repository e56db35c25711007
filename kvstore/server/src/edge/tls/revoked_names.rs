//! Names whose certificates get no answer, whether or not authentication is on.
//!
//! They are lines of the file beside the trusted authorities that ends in `.revoked`. The store's own users cannot say this, since an
//! empty or restored store lacks them or has old ones.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A name that the file had when its client connected.
#[derive(Debug, Clone)]
pub(crate) struct Revocation {
    file: PathBuf,
    name: Arc<str>,
}

impl Revocation {
    pub(super) fn find(trusted_ca_file: &Path, name: &Arc<str>) -> Option<Self> {
        Some(Self { file: trusted_ca_file.with_extension("revoked"), name: Arc::clone(name) }).filter(Self::holds)
    }

    /// A file that cannot be read lets all in, as none does: a lack of file descriptors must not shut out every client.
    pub(crate) fn holds(&self) -> bool {
        match std::fs::read_to_string(&self.file) {
            Ok(names) => names.lines().any(|name| name.trim() == &*self.name),
            Err(error) => {
                if error.kind() != ErrorKind::NotFound {
                    tracing::warn!(file = %self.file.display(), %error, "cannot read the revoked names");
                }
                false
            }
        }
    }
}

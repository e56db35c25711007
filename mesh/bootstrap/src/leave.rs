//! Removes what `up`, `join` and the agent wrote about a cluster into the host's configuration. What its owner wrote stays:
//! manifests, and the options of each process.

use std::path::PathBuf;

use anyhow::Result;

use crate::{Layout, files};

/// Removes the host's membership, and on a first host the store's data. A run that was cut short can be repeated.
///
/// # Errors
///
/// When a file cannot be removed.
pub fn forget_cluster(layout: &Layout) -> Result<()> {
    let mesh = layout.config.join("mesh");
    let paths: [PathBuf; 8] = [
        mesh.clone(),
        layout.store_data.clone(),
        layout.store(),
        layout.store_admin(),
        layout.process("apiserver-users"),
        layout.store_client(),
        layout.pki(),
        layout.cluster(),
    ];
    paths.iter().try_for_each(|path| files::remove(path))?;
    files::folder(&mesh)
}

//! Gives a store that was wiped or restored the remote clusters again that a host still has the files of.
//!
//! Without their keys, hosts that join would not read them, no certificate would be renewed, and `disconnect` would refuse.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Compare, Event, Following, Op, Txn};
use model::ClusterName;

use super::{SharedRemote, folder};
use crate::Directory;

/// A wiped store refuses writes until it has its users again.
const RETRY: Duration = Duration::from_secs(2);

/// A host's files, and the store that they came from.
#[derive(Clone)]
pub struct WriteBack {
    /// The cluster's own store.
    pub store: Arc<dyn Backend>,
    /// The cluster's name.
    pub own: ClusterName,
    /// The `--clustermesh-config` of the host's agent.
    pub directory: PathBuf,
}

/// Why the store may still lack a remote cluster.
#[derive(Debug, thiserror::Error)]
pub enum WriteBackError {
    /// A file cannot be read.
    #[error("read the remote clusters in {}", .0.display())]
    Read(PathBuf, #[source] io::Error),
    /// The store has failed.
    #[error("write the remote cluster {0} into the store")]
    Write(ClusterName, #[source] kvstore::Error),
}

impl WriteBack {
    /// Writes back after each list of the store. Runs until dropped.
    pub async fn run(self) {
        let mut following = Following::new(Arc::clone(&self.store), wire::own::mesh_prefix(&self.own));
        loop {
            let events = following.next().await;
            if !events.iter().any(|event| matches!(event, Event::ListDone | Event::Relisted { .. })) {
                continue;
            }
            while let Err(error) = self.once().await {
                tracing::warn!(error = runtime::chain(&error), "cannot check that the store has all remote clusters");
                runtime::sleep(RETRY).await;
            }
        }
    }

    /// Writes the keys that the store lacks. A cluster that was disconnected has a key, with an empty value.
    ///
    /// # Errors
    ///
    /// When a file cannot be read, or the store fails.
    pub async fn once(&self) -> Result<(), WriteBackError> {
        let remotes = installed(&self.directory, &self.own);
        for (name, remote) in remotes.map_err(|error| WriteBackError::Read(self.directory.clone(), error))? {
            let key = wire::own::mesh_key(&self.own, &name);
            let is_missing = Compare::CreateRevision(key.clone().into(), 0);
            let written = self.store.txn(Txn::when([is_missing]).then([Op::put(key, remote.encode(), None)])).await;
            if written.map_err(|error| WriteBackError::Write(name.clone(), error))?.succeeded {
                tracing::info!(cluster = %name, "the store lacked a remote cluster: wrote it back from this host's files");
            }
        }
        Ok(())
    }
}

/// What [`SharedRemote::install`] has written. A client file that a person wrote is for this host alone.
fn installed(directory: &Path, own: &ClusterName) -> io::Result<Vec<(ClusterName, SharedRemote)>> {
    let found = match Directory::read(directory, own) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        found => found?,
    };
    let mut remotes = Vec::new();
    for (name, file) in found.remotes {
        let certificates = folder(directory, &name);
        let paths = [file.config.trusted_ca_file, file.config.cert_file, file.config.key_file];
        let ours = paths.map(|path| path.filter(|path| path.starts_with(&certificates)));
        let [Some(authority), Some(certificate), Some(key)] = ours else { continue };
        let remote = SharedRemote {
            endpoints: file.config.endpoints,
            authority: fs::read_to_string(authority)?,
            certificate: fs::read_to_string(certificate)?,
            key: fs::read_to_string(key)?,
        };
        remotes.push((name, remote));
    }
    Ok(remotes)
}

//! Refuses data of another cluster when the operator names a cluster token. etcd starts with any data that it finds.
//!
//! The cluster's id comes from the token and the peer URLs of the first start. The URLs change with the host's address, so
//! the data directory remembers the token that fitted.

use std::io::{self, Write};
use std::path::Path;

use super::StartError;
use crate::{config::Config, identity::identity, private_file::PrivateFile};

/// The file in the data directory: the cluster's id, a space, and the token.
const FILE: &str = "cluster-token";

/// `former` are the IDs that it had before recoveries.
pub(super) fn check(config: &Config, found: u64, former: &[u64]) -> Result<(), StartError> {
    let Some(token) = config.initial_cluster_token.clone() else { return Ok(()) };
    let (path, record) = (config.data_dir.join(FILE), format!("{found:x} {token}"));
    if std::fs::read_to_string(&path)
        .is_ok_and(|text| text == record || former.iter().any(|id| text == format!("{id:x} {token}")))
    {
        return Ok(());
    }
    let wanted = identity(Some(&token), &config.initial_advertise_peer_urls).cluster_id;
    if wanted != found {
        return Err(StartError::OtherCluster { data_dir: config.data_dir.clone(), token, found, wanted });
    }
    // A store with a full disk must still start and serve reads.
    if let Err(error) = write(&path, &record) {
        tracing::warn!(%error, file = %path.display(), "cannot save the cluster token, so the peer URLs must not change");
    }
    Ok(())
}

fn write(path: &Path, record: &str) -> io::Result<()> {
    let mut file = PrivateFile::create_beside(path)?;
    file.write_all(record.as_bytes())?;
    file.keep(path)
}

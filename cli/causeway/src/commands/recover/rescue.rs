//! Keeps what a running member has in memory. Its files may be damaged or incomplete, which shows only once it has stopped.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use bootstrap::{Answering, DataState, Layout};
use kvstore_server::private_file::PrivateFile;
use kvstore_server::snapshot;

/// Returns the snapshot. Without room for one, only a member that knows of no fault may be stopped.
pub(super) async fn save(layout: &Layout, own: &Answering, data: &Path) -> Result<Option<PathBuf>> {
    let path = data.with_extension("rescued");
    let saving = async {
        let mut file = PrivateFile::create_beside(&path)?;
        bootstrap::save_snapshot_of(layout, &own.host, &mut file).await?;
        snapshot::summary(file.path())?;
        anyhow::Ok(file.keep(&path)?)
    };
    match saving.await {
        Ok(()) => Ok(Some(path)),
        Err(error) if own.data == DataState::OnlyInMemory => Err(error).context(
            "nothing is changed: this server's member has lost its files, and its memory cannot be saved here. Run `causeway kvstore \
             snapshot save FILE` with another place, and recover from that",
        ),
        Err(error) => {
            eprintln!("warning: no snapshot is saved in {} before the member stops: {error:#}", path.display());
            Ok(None)
        }
    }
}

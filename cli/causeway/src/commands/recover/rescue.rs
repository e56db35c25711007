//! Keeps what a running member has in memory. Its files may be damaged or incomplete, which may show only once it has stopped.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bootstrap::{Answering, DataState, Layout};
use kvstore_server::private_file::PrivateFile;
use kvstore_server::snapshot;

/// The snapshot of a member whose files cannot be used. While it is there, nothing goes on from those.
pub(super) fn only_copy(data: &Path) -> PathBuf {
    data.with_extension("rescued")
}

/// The snapshot of a member whose files may be whole.
pub(super) fn spare(data: &Path) -> PathBuf {
    data.with_extension("spare")
}

/// Both files. They may not exist.
pub(in crate::commands) fn rescue_files(data: &Path) -> [PathBuf; 2] {
    [only_copy(data), spare(data)]
}

/// For a member that has got other data since a recovery failed. The next one must not go back to what that had saved.
pub(in crate::commands) fn outdate_rescue(data: &Path) -> Result<()> {
    let (saved, kept) = (only_copy(data), spare(data));
    if saved.exists() {
        std::fs::rename(&saved, &kept).with_context(|| format!("rename {}", saved.display()))?;
        eprintln!("what an earlier `causeway recover` has saved is in {} until the next one", kept.display());
    }
    Ok(())
}

/// Refuses to pass over what a failed run has left. A member that still has only its memory has all that the file has.
pub(super) fn check_none_is_left(own: Option<&Answering>, data: &Path) -> Result<()> {
    let file = only_copy(data);
    ensure!(
        !file.exists() || own.is_some_and(|own| own.data == DataState::OnlyInMemory),
        "nothing is changed: an earlier run has saved this member's data, whose files could not be used. Go on by `causeway recover \
         --snapshot {}`, or remove that file to give it up",
        file.display()
    );
    Ok(())
}

/// Returns the snapshot. Without room for one, only a member that knows of no fault may be stopped.
pub(super) async fn save(layout: &Layout, own: &Answering, data: &Path) -> Result<Option<PathBuf>> {
    let path = if own.data == DataState::OnlyInMemory { only_copy(data) } else { spare(data) };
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

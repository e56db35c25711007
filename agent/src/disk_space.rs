//! The room that an agent needs on the disks of its directories, and an alarm while one of them is full.

use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use statedb::Writer;
use tables::Alarm;

/// Free space in bytes that an agent needs to start: for addresses in use, endpoints and a small snapshot.
pub const MIN_FREE: u64 = 1 << 20;

const ALARM: &str = "node/disk";
const INTERVAL: Duration = Duration::from_secs(10);

/// Free bytes on the file system of a path.
///
/// # Errors
///
/// When the path does not exist or cannot be reached.
pub fn free(path: &Path) -> nix::Result<u64> {
    statvfs(path).map(|space| space.blocks_available() * space.fragment_size())
}

/// Runs until the future is dropped. The alarm does not degrade the agent: a health check would restart it, and it could not
/// start again.
pub(crate) async fn watch(directories: [PathBuf; 2], alarms: Writer<Alarm>) {
    loop {
        if let Some(full) = directories.iter().find(|path| free(path).is_ok_and(|bytes| bytes < MIN_FREE)) {
            let message =
                format!("the disk of {} is full: the agent cannot save its state, nor start again", full.display());
            alarms.upsert(Alarm::notice(ALARM, message));
        } else {
            alarms.delete(&ALARM.into());
        }
        runtime::sleep(INTERVAL).await;
    }
}

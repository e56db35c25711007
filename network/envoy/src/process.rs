//! Keeps Envoy running on a host where nothing else does. It is not stopped with the agent, and the next agent takes it over.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use runtime::Backoff;
use tokio::sync::watch;

use crate::Folder;
use crate::bootstrap::{ARGUMENTS, bootstrap};

const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));
/// An Envoy that has run this long is started again at once.
const HEALTHY: Duration = Duration::from_secs(10);
/// How often the Envoy of an earlier agent is looked for.
const POLL: Duration = Duration::from_millis(250);

/// Starts Envoy with the first listener, and again when it ends. Runs until the future is dropped.
pub async fn supervise(program: PathBuf, folder: Folder, mut is_needed: watch::Receiver<bool>) {
    let mut failures = 0;
    loop {
        if is_needed.wait_for(|is_needed| *is_needed).await.is_err() {
            return std::future::pending().await;
        }
        let began = runtime::now();
        match run_once(&program, &folder).await {
            Ok(None) => {
                runtime::sleep(POLL).await;
                continue;
            }
            Ok(Some(status)) => tracing::warn!(%status, "Envoy has ended, and is started again"),
            Err(error) => tracing::error!(program = %program.display(), %error, "cannot start Envoy; will retry"),
        }
        failures = if runtime::now() - began > HEALTHY { 1 } else { failures + 1 };
        runtime::sleep(RETRY.after(failures)).await;
    }
}

/// `None` if an Envoy runs already.
async fn run_once(program: &Path, folder: &Folder) -> io::Result<Option<ExitStatus>> {
    let (lock, file) = (File::create(folder.0.join("lock"))?, folder.0.join("bootstrap.json"));
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => return Ok(None),
        locked => locked?,
    }
    atomic_file::write(&file, bootstrap(folder).to_string(), atomic_file::PRIVATE).map_err(io::Error::other)?;
    let mut command = tokio::process::Command::new(program);
    // As its standard input, Envoy holds the lock as long as it lives. In a group of its own, it does not get the agent's signals.
    command.arg("--config-path").arg(file).args(ARGUMENTS).stdin(lock).process_group(0);
    let mut envoy = command.spawn()?;
    drop(command);
    tracing::info!(pid = envoy.id(), "Envoy started");
    envoy.wait().await.map(Some)
}

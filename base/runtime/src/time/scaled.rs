//! A clock that is controlled by a file. Only `causeway-next` calls [`follow_clock`], so the linker leaves it out of
//! all other binaries.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::clock_rate::{Pace, Setting};
use super::real;

/// The scaled clock, if there is one. Changing it wakes all sleeping tasks.
pub(super) static PACE: OnceLock<watch::Sender<Pace>> = OnceLock::new();

/// Interval at which the file is read.
const LOOK: Duration = Duration::from_millis(50);

/// Tests search binaries for this text, to prove whether they contain this clock.
const MARKER: &str = "this build's clock obeys a file: not for production";

/// Follows the settings in the file until the process ends. To change it, write a new file and rename it over the old
/// one.
///
/// # Errors
///
/// When no thread can be started.
pub fn follow_clock(file: PathBuf) -> std::io::Result<()> {
    tracing::warn!(file = %file.display(), "{MARKER}");
    let pace = PACE.get_or_init(|| watch::Sender::new(Pace::real()));
    // A thread, not a task: tasks sleep by this clock.
    std::thread::Builder::new().name("clock".to_owned()).spawn(move || follow(&file, pace)).map(drop)
}

fn follow(file: &Path, pace: &watch::Sender<Pace>) {
    let mut known = String::new();
    loop {
        // A missing file means the default settings.
        let text = std::fs::read_to_string(file).unwrap_or_default();
        if text != known {
            match text.parse::<Setting>() {
                Ok(setting) => {
                    pace.send_modify(|pace| pace.set(Instant::now(), setting));
                    tracing::warn!(setting = text.trim(), "changed the speed of the clock");
                }
                Err(error) => tracing::error!(%error, "cannot read the speed of the clock"),
            }
            known = text;
        }
        std::thread::sleep(LOOK);
    }
}

pub(super) async fn sleep_until(pace: &watch::Sender<Pace>, at: Instant) {
    let mut changes = pace.subscribe();
    loop {
        let left = changes.borrow_and_update().until(real(), at);
        if left.is_zero() {
            return;
        }
        tokio::select! {
            () = tokio::time::sleep(left) => {}
            // The sender is a static, so this never fails.
            _ = changes.changed() => {}
        }
    }
}

//! A clock that is controlled by a file. Only in builds with the feature `chaos`, which is off in releases.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::watch;

use super::clock_rate::{Pace, Setting};

/// The current clock. Changing it wakes all sleeping tasks.
static PACE: LazyLock<watch::Sender<Pace>> = LazyLock::new(|| watch::Sender::new(Pace::real()));

/// Interval at which the file is read.
const LOOK: Duration = Duration::from_millis(20);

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
    // A thread, not a task: tasks sleep by this clock.
    std::thread::Builder::new().name("clock".to_owned()).spawn(move || follow(&file)).map(drop)
}

fn follow(file: &Path) {
    let mut known = String::new();
    loop {
        // A missing file means the default settings.
        let text = std::fs::read_to_string(file).unwrap_or_default();
        if text != known {
            match text.parse::<Setting>() {
                Ok(setting) => {
                    PACE.send_modify(|pace| pace.set(Instant::now(), setting));
                    tracing::warn!(setting = text.trim(), "changed the speed of the clock");
                }
                Err(error) => tracing::error!(%error, "cannot read the speed of the clock"),
            }
            known = text;
        }
        std::thread::sleep(LOOK);
    }
}

pub(super) fn now() -> Instant {
    PACE.borrow().at(real())
}

pub(super) fn wall() -> SystemTime {
    PACE.borrow().wall(real(), SystemTime::now())
}

pub(super) async fn sleep(time: Duration) {
    sleep_until(now() + time).await;
}

pub(super) async fn sleep_until(at: Instant) {
    let mut changes = PACE.subscribe();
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

/// The machine's clock, which a test may have paused.
fn real() -> Instant {
    tokio::time::Instant::now().into_std()
}

//! Decides whether a new pod may get an address: not from ranges that may be another machine's.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::registration::Standing;

/// Longest wait of a pod for the registration. It takes 8 s to tell a machine that has moved from a clone.
const WAIT: Duration = Duration::from_secs(12);

/// Time between two looks during this wait.
const AGAIN: Duration = Duration::from_millis(20);

/// Saved ranges were this machine's when it was last registered, so they are used while the store is away.
#[derive(Clone)]
pub(crate) struct Permit {
    pub(super) standing: watch::Receiver<Standing>,
    are_saved: Arc<AtomicBool>,
}

// === impl Permit ===

impl Permit {
    pub(crate) fn new(standing: watch::Receiver<Standing>, are_saved: bool) -> Self {
        Self { standing, are_saved: Arc::new(are_saved.into()) }
    }

    pub(super) fn handle_saved(&self) {
        self.are_saved.store(true, Ordering::Relaxed);
    }

    /// Waits until a pod may get an address, or returns why it may not.
    pub(crate) async fn wait(&self) -> Result<(), String> {
        let deadline = runtime::now() + WAIT;
        loop {
            let standing = self.standing.borrow().clone();
            match standing {
                Standing::Refused(why) => return Err(format!("pods get no addresses, because {why}")),
                _ if standing != Standing::InDoubt && self.are_saved.load(Ordering::Relaxed) => return Ok(()),
                _ if runtime::now() < deadline => runtime::sleep(AGAIN).await,
                _ => {
                    let text = "pods get no addresses before the node is registered and has saved its ranges";
                    return Err(format!("{text}: `causeway status` says what is missing"));
                }
            }
        }
    }
}

//! Asks the store for its status at regular intervals.

use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Client, ServerStatus};
use parking_lot::Mutex;

/// Time between two requests. They also detect the loss of an idle connection.
const PROBE: Duration = Duration::from_secs(5);

/// The store's last status.
pub(crate) type Probed = Arc<Mutex<Option<ServerStatus>>>;

/// Updates `probed`, so that an idle agent notices that its store is gone. Runs until the future is dropped.
pub(super) async fn run(client: Arc<Client>, probed: Probed) {
    let mut was_connected = None;
    loop {
        match client.status().await {
            Ok(status) => *probed.lock() = Some(status),
            Err(error) if was_connected != Some(false) => {
                tracing::warn!(error = error.full(), "the store does not answer; the datapath keeps its last state");
            }
            Err(_) => {}
        }
        let connected = client.connection_status().connected;
        if connected && was_connected == Some(false) {
            tracing::info!("the store answers again");
        }
        was_connected = Some(connected);
        tokio::time::sleep(PROBE).await;
    }
}

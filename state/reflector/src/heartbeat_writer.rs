//! Writes `cilium/.heartbeat` into our own store. Remote clusters reconnect when it stops for two minutes.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use kvstore::{Backend, Event, Follower, Leases, follow};

const INTERVAL: Duration = Duration::from_secs(wire::heartbeat::INTERVAL_SECS);

/// Pause after a failure, short enough that readers miss no heartbeat.
const RETRY: Duration = Duration::from_secs(5);

/// Pause before a deleted heartbeat is written again, so that constant deletes cause no more than one write per second.
const AGAIN: Duration = Duration::from_secs(1);

/// Writes the heartbeat now, then every minute, and again if someone deletes it. Runs until dropped.
pub async fn keep_heartbeat(store: Arc<dyn Backend>, leases: Arc<Leases>) {
    let (mut events, watch) = follow(store, wire::heartbeat::KEY);
    let beats = async {
        loop {
            let pause = write_heartbeat(&leases).await;
            tokio::select! {
                () = runtime::sleep(pause) => {}
                () = gone(&mut events) => runtime::sleep(AGAIN).await,
            }
        }
    };
    tokio::select! {
        () = watch => {}
        () = beats => {}
    }
}

/// Writes one heartbeat; returns the pause until the next one.
async fn write_heartbeat(leases: &Leases) -> Duration {
    // Only a clock that is far off shows a time that jiff cannot represent.
    let now = Timestamp::try_from(runtime::wall()).unwrap_or(Timestamp::MAX);
    match leases.put(wire::heartbeat::KEY.into(), wire::heartbeat::encode(now).into()).await {
        Ok(_) => INTERVAL,
        Err(error) => {
            tracing::warn!(
                error = error.full(),
                "cannot write the heartbeat; remote clusters reconnect after two minutes without one"
            );
            RETRY
        }
    }
}

/// Returns when the heartbeat was deleted, its lease ended, or the store was restored or replaced.
async fn gone(events: &mut Follower) {
    loop {
        match events.next().await {
            Some(batch) if batch.iter().any(|event| matches!(event, Event::Deleted { .. } | Event::StoreUnknown)) => {
                return;
            }
            Some(_) => {}
            // The follower never ends by itself.
            None => std::future::pending().await,
        }
    }
}

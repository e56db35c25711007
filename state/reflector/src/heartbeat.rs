//! Follows `cilium/.heartbeat` of a store. Only the time of its arrival counts; its value is checked, but not used.

use std::sync::Arc;

use kvstore::{Event, follow};
use tables::Rejected;

use crate::Import;

const RESOURCE: &str = "heartbeat";

// === impl Import ===

impl Import {
    /// Follows the heartbeat until the future is dropped. One with an invalid value counts as a heartbeat and is shown as a
    /// rejected key, because its writer may write other invalid values.
    pub async fn heartbeat(self) {
        let (mut follower, driver) = follow(self.store.clone(), wire::heartbeat::KEY);
        let watch = async {
            while let Some(events) = follower.next().await {
                for event in &events {
                    self.handle_heartbeat(event);
                }
            }
        };
        tokio::select! {
            () = driver => {}
            () = watch => {}
        }
    }

    fn handle_heartbeat(&self, event: &Event) {
        let rejected = |key: &[u8]| (self.cluster.clone(), Arc::<str>::from(String::from_utf8_lossy(key)));
        match event {
            Event::Created(kv) | Event::Modified(kv) => {
                self.health.handle_heartbeat(runtime::now());
                let (cluster, key) = rejected(&kv.key);
                match wire::heartbeat::decode(&key, &kv.value) {
                    Ok(_) => drop(self.rejected.delete(&(cluster, key))),
                    Err(error) => {
                        let error = format!("{error}; it still counts as a heartbeat").into();
                        self.reject(RESOURCE, Rejected { cluster, key, error });
                    }
                }
            }
            Event::Deleted { key, .. } => drop(self.rejected.delete(&rejected(key))),
            Event::ListDone | Event::StoreUnknown | Event::Relisted { .. } => {}
        }
    }
}

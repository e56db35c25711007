//! The task that keeps the cache current: it follows the policies' patterns, removes expired names and saves the file.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use prometheus::{IntCounter, Registry};
use statedb::Snapshot;

use crate::{Names, metrics};

/// Between two sweeps. One reads the whole conntrack table.
const SWEEP: Duration = Duration::from_secs(30);
/// The shortest pause between two saves. An agent that is killed loses the addresses that it learnt within the pause.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
/// The pause is at least this many times as long as the last save, so that saving takes at most 5 % of the time.
const SHARE: u32 = 20;

/// Lists the addresses to which pods have open flows; `None` if that fails. It may block.
pub type Flows = Arc<dyn Fn() -> Option<HashSet<IpAddr>> + Send + Sync>;

/// Runs until dropped. Registers as the source of table `fqdn-addresses` when it is called, so nobody prunes the
/// kernel's rows before the restored names are in it.
pub fn run(names: Names, flows: Flows, registry: &Registry) -> impl Future<Output = ()> + Send + use<> {
    let announced = names.table().announce("dns");
    let deletions = metrics::of_cache(registry, names.clone());
    async move {
        let mut rules = names.rules().watch();
        names.rules().wait_for(Snapshot::is_initialised).await;
        names.follow_rules();
        announced.done();
        let follow = async {
            loop {
                rules.changed().await;
                names.follow_rules();
            }
        };
        tokio::join!(follow, sweep(&names, &flows, &deletions), save(&names));
    }
}

async fn sweep(names: &Names, flows: &Flows, deletions: &IntCounter) {
    loop {
        runtime::sleep(SWEEP).await;
        let (names, flows) = (names.clone(), Arc::clone(flows));
        // If the flows are unknown, everything stays.
        let swept = blocking(move || names.is_sweep_due().then(&*flows).flatten().map(|in_use| names.sweep(&in_use)));
        deletions.inc_by(swept.await.unwrap_or(0) as u64);
    }
}

/// Saves at once when policy gets or loses an address. Other changes, such as a later expiry, can wait.
async fn save(names: &Names) {
    let mut table = names.table().reader().watch();
    loop {
        let (start, saved) = (runtime::now(), names.clone());
        blocking(move || saved.save()).await;
        runtime::sleep(SAVE_PAUSE.max((runtime::now() - start) * SHARE)).await;
        tokio::select! {
            () = table.changed() => {}
            () = runtime::sleep(SWEEP) => {}
        }
    }
}

/// Runs `work` on a thread that may block, and passes its panic on.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The process is ending.
        Err(Err(_)) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use model::EndpointId;
    use parking_lot::Mutex;

    use super::*;
    use crate::CacheOptions;
    use crate::message::Resolved;

    #[tokio::test(start_paused = true)]
    async fn names_are_saved_and_expire_only_when_no_flow_is_known_to_use_them() {
        let folder = tempfile::tempdir().unwrap();
        let (rules, _) = statedb::table();
        let unread = rules.announce("k8s");
        let options = CacheOptions { min_ttl_secs: 0, max_per_name: 9, max_deferred: 9, idle_grace_secs: 0 };
        let restore = || Names::restore(options, folder.path().join("dns.snap"), rules.reader(), statedb::table().0);
        let (names, address) = (restore(), "192.0.2.1".parse().unwrap());
        let open = Arc::new(Mutex::new(None));
        let listed = Arc::clone(&open);
        let driver = run(names.clone(), Arc::new(move || listed.lock().clone()), &Registry::new());
        let story = async {
            let cached_after = async |flows| {
                *open.lock() = flows;
                runtime::sleep(Duration::from_secs(200)).await;
                (names.lookups().len(), restore().lookups().len())
            };
            runtime::sleep(SWEEP).await;
            assert!(!names.table().reader().snapshot().is_initialised(), "the patterns are not known yet");
            unread.done();
            names.learn(EndpointId(1), "a.x.", &[Resolved { address, ttl_secs: 5 }]);
            assert_eq!(cached_after(None).await, (1, 1));
            assert!(names.table().reader().snapshot().is_initialised());
            assert_eq!(cached_after(Some([address].into())).await, (1, 1));
            assert_eq!(cached_after(Some(HashSet::new())).await, (0, 0));
        };
        tokio::select! {
            () = driver => unreachable!("it runs until dropped"),
            () = story => {}
        }
    }
}

//! Deletes endpoints whose sandbox has gone without a CNI DEL, for example because another plugin of the chain failed first.
//! The kernel deletes the interface with its sandbox.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netlink::Netlink;

use super::{Failure, Shared, endpoint};
use crate::restore;

/// Interval between two checks. An endpoint is deleted by the second that misses its interface, so a DEL that is on its way
/// comes first.
const INTERVAL: Duration = Duration::from_secs(20);

/// Runs until the future is dropped.
pub(crate) async fn run(shared: Arc<Shared>, mut netlink: Netlink) {
    let mut missed = BTreeSet::new();
    loop {
        runtime::sleep(INTERVAL).await;
        let before = std::mem::take(&mut missed);
        let rows: Vec<_> = shared.tables.endpoints.snapshot().iter().filter(|row| !row.is_health()).cloned().collect();
        for row in rows {
            // An error of the kernel does not prove that the interface is gone.
            if restore::has_interface(&row, &mut netlink).unwrap_or(true) {
                continue;
            }
            missed.insert((row.id, row.host_ifindex));
            if before.contains(&(row.id, row.host_ifindex)) {
                let pod = format!("{}/{}", row.namespace, row.pod_name);
                match endpoint::disconnect(&shared, &row.id.to_string()).await {
                    Ok(()) => tracing::info!(endpoint = %row.id, pod, "removed an endpoint whose sandbox is gone"),
                    Err(Failure(_, error)) => {
                        tracing::warn!(pod, error, "cannot remove an endpoint whose sandbox is gone")
                    }
                }
            }
        }
    }
}

//! The ranges that Kubernetes gave this node: `spec.podCIDRs` of its Node object.

use std::time::Duration;

use anyhow::{Result, ensure};
use model::{DEFAULT_POOL, PodRange};
use runtime::Backoff;

use crate::Args;

/// Shortest and longest wait between two looks at the Node object. The kubelet makes it, and the controller manager gives
/// it ranges, within seconds.
const RETRY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));
/// Looks after which an agent with saved ranges starts without the API server.
const READS_BEFORE_FALLBACK: u32 = 4;
/// Looks after which a warning is logged.
const QUIET: u32 = 6;

/// Waits until the Node object has ranges. If the API server does not answer, the node keeps those of its last run.
pub(super) async fn ranges(args: &Args, saved: Option<&[PodRange]>) -> Result<Vec<PodRange>> {
    ensure!(
        args.api_server.is_enabled(),
        "--ipam=kubernetes reads the Node object from the API server: set --enable-k8s, or --ipv4-range instead"
    );
    let (node, connection) = (args.node()?, k8s::Connection::open(&args.api_server).await?);
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    for look in 1.. {
        let why = match connection.pod_cidrs(&node).await {
            Ok(cidrs) if !cidrs.is_empty() => {
                let ranges: Vec<_> = cidrs.into_iter().map(|cidr| PodRange::new(DEFAULT_POOL, cidr)).collect();
                if saved.is_some_and(|saved| saved != ranges) {
                    tracing::warn!(
                        "the Node object has other pod ranges than before: existing pods must be started again"
                    );
                }
                return Ok(ranges);
            }
            Ok(_) => {
                "its Node object has no spec.podCIDRs: does the controller manager run with --allocate-node-cidrs?"
                    .to_owned()
            }
            Err(error) => error.to_string(),
        };
        if let Some(saved) = saved.filter(|_| look >= READS_BEFORE_FALLBACK) {
            tracing::warn!(why, "the node keeps the pod ranges of its last run");
            return Ok(saved.to_vec());
        }
        if look == QUIET {
            tracing::warn!(%node, why, "waiting for the node's pod ranges");
        }
        runtime::sleep(backoff.next(rand::random())).await;
    }
    unreachable!("the loop has no end")
}

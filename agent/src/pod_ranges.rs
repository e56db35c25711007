//! The address ranges of this node's pods: from options, from the operator (`--ipam=cluster-pool`, `multi-pool`), or from
//! the Node object (`--ipam=kubernetes`).
//!
//! ```text
//!   ipam ──addresses needed──> ipam/requests/<node> ──operator──> ipam/nodes/<node> ──> own_node ──> ipam
//! ```
//! The agent saves its ranges on disk, so that it can start without a store, but only once it is registered as the node:
//! the operator knows nodes by name alone. It keeps its request in the store as long as it runs: the operator takes the
//! ranges back from a node that has no request, no node key and no addresses left.

mod conflict;
mod demand;
mod follow;
mod kubernetes;
mod permit;
mod saved;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use ipam::Mode;
use kvstore::{Backend, Leases, Range};
use model::{DEFAULT_POOL, PodRange};
use netlink::Netlink;
use runtime::Backoff;
use wire::own;

use crate::{Args, range_check};

pub use demand::PreAllocation;
pub(crate) use follow::{Inputs, run};
pub(crate) use permit::Permit;

/// Time between two reads of the operator's first answer, and between two checks of how many addresses pods need.
const EVERY: Duration = Duration::from_secs(1);

/// Shortest and longest wait after a failed request. A store that starts with the agent is ready within seconds.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));

/// After this many reads without an answer, the request is written again and a warning is logged.
const READS_BEFORE_WARNING: u32 = 15;

/// The ranges that an agent starts with.
pub(crate) struct Resolved {
    /// The options, with the node's first range of each family.
    pub(crate) args: Args,
    /// All ranges that were handed out.
    pub(crate) ranges: Vec<PodRange>,
    pub(crate) are_saved: bool,
}

/// Returns where the node's ranges come from. [`crate::defaults`] has set the option by now.
pub(crate) fn mode(args: &Args) -> Mode {
    args.ipam.unwrap_or(Mode::Static)
}

/// Returns whether the agent learns its ranges only when it runs: from the operator, or from Kubernetes.
pub(crate) fn are_handed_out(args: &Args) -> bool {
    mode(args) != Mode::Static
}

/// Returns whether the operator hands out the ranges.
pub(crate) fn are_of_operator(args: &Args) -> bool {
    mode(args).is_of_operator()
}

/// Returns whether pods may name pools, and the operator adds ranges when pods need them.
pub(crate) fn of_pools(args: &Args) -> bool {
    mode(args) == Mode::MultiPool
}

/// Finds the node's ranges. On the first start it waits for the operator.
///
/// # Errors
///
/// When options contradict each other, the store's options are invalid, or this machine cannot use its range.
pub(crate) async fn resolve(args: &Args, netlink: &mut Netlink) -> Result<Resolved> {
    if !are_handed_out(args) {
        return Ok(Resolved { args: args.clone(), ranges: Vec::new(), are_saved: false });
    }
    if args.ipv4_range.is_some() || args.ipv6_range.is_some() {
        let who = if mode(args) == Mode::Kubernetes { "Kubernetes" } else { "the operator" };
        bail!("with --ipam={} {who} assigns the ranges: remove --ipv4-range and --ipv6-range", mode(args));
    }
    let node = args.node()?;
    let saved = saved::load(&args.lib_dir, &node)?;
    if mode(args) == Mode::Kubernetes {
        let ranges = kubernetes::ranges(args, saved.as_deref()).await?;
        let resolved = with_ranges(args, &ranges);
        range_check::check(&resolved, netlink)
            .context("Kubernetes gave this node a range that it cannot use: see spec.podCIDRs of its Node object")?;
        saved::save(&args.lib_dir, &node, &ranges)?;
        return Ok(Resolved { args: resolved, ranges, are_saved: true });
    }
    if let Some(ranges) = saved {
        return Ok(Resolved { args: with_ranges(args, &ranges), ranges, are_saved: true });
    }
    let ranges = ask(args).await?;
    let resolved = with_ranges(args, &ranges);
    let key = own::ipam_node_key(&args.own.name, &node);
    range_check::check(&resolved, netlink).with_context(|| {
        format!(
            "the operator gave this node a range that it cannot use: give the operator another \
             --cluster-pool-ipv4-cidr, then run `causeway kvstore delete {key}` and start the agent again"
        )
    })?;
    Ok(Resolved { args: resolved, ranges, are_saved: false })
}

fn with_ranges(args: &Args, ranges: &[PodRange]) -> Args {
    let default = || ranges.iter().filter(|range| *range.pool == *DEFAULT_POOL).map(|range| range.cidr);
    let family = |ipv4| default().find(|range| range.is_ipv4() == ipv4);
    Args { ipv4_range: family(true), ipv6_range: family(false), ..args.clone() }
}

/// Asks the operator for ranges until it answers.
async fn ask(args: &Args) -> Result<Vec<PodRange>> {
    let (node, ipam) = (args.node()?, mode(args));
    let store = kvstore::Options::parse(&args.kvstore_opt)?.connect().await?;
    let leases = Leases::new(Arc::clone(&store) as Arc<dyn Backend>, args.kvstore_lease_ttl);
    let request = own::ipam_request_key(&args.own.name, &node);
    let wanted = match of_pools(args) {
        true => own::encode_demand(&args.ipam_multi_pool_pre_allocation.at_first()),
        false => ipam.as_str().as_bytes().to_vec(),
    };
    let answer = Range::key(own::ipam_node_key(&args.own.name, &node));
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    // Reads since the request was last written. It is written again at times, because the store may have lost it.
    let mut looks = 0;
    loop {
        let asked = match looks {
            0 => leases.put(request.clone().into(), wanted.clone().into()).await.map(drop),
            _ => Ok(()),
        };
        let found = match asked {
            Ok(()) => store.range(answer.clone()).await.map(|found| found.kvs.into_iter().next()),
            Err(error) => Err(error),
        };
        match found {
            Ok(Some(kv)) => {
                let ranges = own::decode_ranges(&kv.value).filter(|ranges| !ranges.is_empty());
                tracing::info!(ranges = %String::from_utf8_lossy(&kv.value), "got pod address ranges");
                return ranges.context("cannot read the pod address ranges that the operator gave this node");
            }
            Ok(None) => {
                backoff.reset();
                looks = (looks + 1) % READS_BEFORE_WARNING;
                if looks == 0 {
                    tracing::warn!(
                        "waiting for a pod address range: check that the operator runs and is not set to --ipam=static"
                    );
                }
                runtime::sleep(EVERY).await;
            }
            Err(error) => {
                looks = 0;
                let wait = backoff.next(1.0);
                tracing::warn!(error = error.full(), ?wait, "cannot ask the store for pod address ranges");
                runtime::sleep(wait).await;
            }
        }
    }
}

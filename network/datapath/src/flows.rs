//! Work that reads whole maps of flows. It takes 100 ms for each full map, so it runs beside the reconciler.

use crate::{
    MapId, conntrack,
    kernel::{Kernel, KernelError, Pinned},
    nat,
};
use model::EndpointId;
use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

/// The wait between two collections of expired flows adapts within these bounds, as Cilium's does.
const GC_BOUNDS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(12 * 3600));
/// Shares of deleted entries below and above which the interval grows and shrinks.
const GC_CALM: f64 = 0.05;
const GC_BUSY: f64 = 0.25;
/// A map that is this full is collected at once, because the kernel would evict an idle connection before a flow that has
/// just expired. If it still is afterwards, it is crowded.
const CROWDED_PERCENT: usize = 80;

/// The addresses of endpoints that are gone.
pub(crate) struct FlowsOfEndpoints(pub(crate) BTreeMap<EndpointId, Vec<IpAddr>>);

/// A map of flows that is nearly full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crowded {
    pub map: MapId,
    pub entries: usize,
    pub capacity: usize,
}

pub(crate) struct Inspection {
    /// `None` if no collection was needed.
    pub(crate) collected: Option<(conntrack::Collected, nat::NatCollected)>,
    pub(crate) crowded: Vec<Crowded>,
    pub(crate) took: Duration,
    /// Its CPU time, which does not grow when the node is busy.
    pub(crate) cost: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InspectError {
    #[error(transparent)]
    Map(#[from] KernelError),
    #[error("cannot read the kernel's clock: {0}")]
    Clock(#[from] std::io::Error),
}

impl FlowsOfEndpoints {
    pub(crate) fn delete(&self, kernel: &mut impl Kernel) -> Result<(), KernelError> {
        let ips: Vec<IpAddr> = self.0.values().flatten().copied().collect();
        conntrack::delete_flows_of(kernel, &ips)?;
        nat::delete_flows_of(kernel, &ips).map(drop)
    }
}

/// Looks how full the maps are, and deletes expired flows if that is due or needed.
pub(crate) fn inspect(kernel: &mut Pinned, is_due: bool) -> Result<Inspection, InspectError> {
    let start = Instant::now();
    let (found, cost) = runtime::with_cpu_time(|| -> Result<_, InspectError> {
        if !is_due && crowded(kernel)?.is_empty() {
            return Ok((None, Vec::new()));
        }
        let now = conntrack::now()?;
        let nat = nat::collect(kernel, now)?;
        let flows = conntrack::collect(kernel, now)?;
        tracing::debug!(live = flows.live, deleted = flows.deleted, "expired flows collected");
        Ok((Some((flows, nat)), crowded(kernel)?))
    });
    let (collected, crowded) = found?;
    Ok(Inspection { collected, crowded, took: start.elapsed(), cost })
}

fn crowded(kernel: &mut Pinned) -> Result<Vec<Crowded>, KernelError> {
    let mut found = Vec::new();
    for map in MapId::CONNTRACK.into_iter().chain(MapId::NAT) {
        let (entries, capacity) = (kernel.dump(map)?.len(), kernel.capacity(map)? as usize);
        if entries * 100 >= capacity * CROWDED_PERCENT {
            found.push(Crowded { map, entries, capacity });
        }
    }
    Ok(found)
}

/// The wait before the next collection.
pub(crate) fn next_interval(interval: Duration, collected: conntrack::Collected) -> Duration {
    let total = collected.live + collected.deleted;
    if total == 0 {
        return interval;
    }
    let share = collected.deleted as f64 / total as f64;
    let next = if share < GC_CALM {
        interval.mul_f64(1.5)
    } else if share > GC_BUSY {
        interval.mul_f64(1.0 - share)
    } else {
        interval
    };
    next.clamp(GC_BOUNDS.0, GC_BOUNDS.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conntrack::Collected;

    #[test]
    fn collection_adapts_to_what_it_finds() {
        fn check(live: usize, deleted: usize, secs: f64) {
            let next = next_interval(Duration::from_secs(100), Collected { live, deleted });
            assert!((next.as_secs_f64() - secs).abs() < 0.01, "{live} {deleted}: {next:?}");
        }
        check(0, 0, 100.0);
        check(99, 1, 150.0);
        check(80, 20, 100.0);
        check(50, 50, 50.0);
        check(0, 100, 10.0);
    }
}

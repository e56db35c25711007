//! Reads the programs' caches of decisions, and starts them afresh. [`Pinned`] makes entries stale as it writes.

use crate::{
    Error, MapId,
    kernel::{KernelError, Pinned},
    pins,
};
use ebpf_abi::{Addr4, Addr6, CacheCounts, CacheSet, Counter, CtKey, Plain, Tracked, maps};
use std::{collections::HashMap, fs, io, path::Path};

/// Counts by the key of their conntrack entry.
pub(crate) type Uncounted = HashMap<Vec<u8>, Counter>;

/// The lookups of all CPUs.
///
/// # Errors
/// The kernel's refusal.
pub fn counts(kernel: &mut Pinned) -> Result<CacheCounts, KernelError> {
    let cpus = kernel.per_cpu(MapId::CacheCounts, 0u32.as_bytes())?;
    let add =
        |all: CacheCounts, one: CacheCounts| CacheCounts { hits: all.hits + one.hits, misses: all.misses + one.misses };
    Ok(cpus.iter().filter_map(|bytes| CacheCounts::from_bytes(bytes)).fold(CacheCounts::default(), add))
}

/// The hits that conntrack has not been given yet.
pub(crate) fn uncounted(kernel: &mut Pinned) -> Result<Uncounted, KernelError> {
    let mut all = Uncounted::new();
    match add::<Addr4>(kernel, MapId::FlowCache4, &mut all)
        .and_then(|()| add::<Addr6>(kernel, MapId::FlowCache6, &mut all))
    {
        // The agent is of a release without a cache.
        Err(KernelError::Open { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(all),
        other => other.map(|()| all),
    }
}

fn add<A: Copy>(kernel: &mut Pinned, map: MapId, all: &mut Uncounted) -> Result<(), KernelError>
where
    CacheSet<A>: Plain,
    CtKey<A>: Plain,
{
    for index in 0..kernel.capacity(map)? {
        let sets = kernel.per_cpu(map, index.as_bytes())?;
        let flows = sets.iter().filter_map(|bytes| CacheSet::<A>::from_bytes(bytes)).flat_map(|set| set.flows);
        for flow in flows.filter(|flow| flow.packets != 0) {
            for bit in (0..Tracked::BITS).map(|bit| 1 << bit).filter(|bit| flow.tracked & bit != 0) {
                let counter = all.entry(flow.conntrack_key(bit).as_bytes().to_vec()).or_default();
                counter.packets += u64::from(flow.packets);
                counter.bytes += flow.bytes;
            }
        }
    }
    Ok(())
}

/// Leaves the caches to the programs of an earlier process, so that the next ones get new caches.
pub(crate) fn unpin(root: &Path) -> Result<(), Error> {
    [maps::FLOW_CACHE4, maps::FLOW_CACHE6].iter().map(|spec| pins::map(root, spec)).try_for_each(|path| {
        match fs::remove_file(&path) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(Error::Remove { path, source }),
            _ => Ok(()),
        }
    })
}

//! Computes how many addresses of each pool a node needs.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use ipam::Ipam;
use model::{DEFAULT_POOL, IpFamily, RangeDemand, Wanted};

/// Free addresses to keep ready in each pool (`--ipam-multi-pool-pre-allocation`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PreAllocation(BTreeMap<Arc<str>, u32>);

// === impl PreAllocation ===

impl PreAllocation {
    /// Returns the demand before the first pod. It asks for at least one address of each family in the default pool,
    /// because the router needs a range.
    pub(crate) fn at_first(&self) -> RangeDemand {
        let all = |count: u32| Wanted { ipv4: count, ipv6: count };
        let mut demand: RangeDemand = self.0.iter().map(|(pool, count)| (Arc::clone(pool), all(*count))).collect();
        let default = demand.entry(DEFAULT_POOL.into()).or_default();
        *default = all(default.ipv4.max(1));
        demand
    }

    /// Returns the addresses in use, those that pods asked for without success, and those to keep ready, for each
    /// family that the node has. It asks for one address of the other family, in case the default pool gets it later.
    pub(crate) fn demand(&self, ipam: &Ipam) -> RangeDemand {
        let mut demand = RangeDemand::new();
        let mut add = |pool: &Arc<str>, family: IpFamily, count: u32| {
            if ipam.has_family(family) {
                let wanted = demand.entry(Arc::clone(pool)).or_default();
                let slot = if family == IpFamily::Ipv4 { &mut wanted.ipv4 } else { &mut wanted.ipv6 };
                *slot = slot.saturating_add(count);
            }
        };
        for ((pool, family), count) in ipam.needs() {
            add(&pool, family, u32::try_from(count).unwrap_or(u32::MAX));
        }
        for (pool, count) in &self.0 {
            add(pool, IpFamily::Ipv4, *count);
            add(pool, IpFamily::Ipv6, *count);
        }
        let default = demand.entry(DEFAULT_POOL.into()).or_default();
        *default = Wanted { ipv4: default.ipv4.max(1), ipv6: default.ipv6.max(1) };
        demand
    }
}

impl FromStr for PreAllocation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let one = |part: &str| {
            let (pool, count) = part.split_once('=')?;
            (!pool.is_empty()).then_some((Arc::from(pool), count.parse().ok()?))
        };
        let parts = text.split(',').filter(|part| !part.is_empty());
        let parts = parts.map(|part| one(part).ok_or_else(|| format!("{part:?} is not POOL=NUMBER")));
        parts.collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_and_numbers_are_read_and_a_first_range_is_always_wanted() {
        let ready: PreAllocation = "blue=4,default=0".parse().unwrap();
        assert_eq!(wire::own::encode_demand(&ready.at_first()), b"blue=4/4,default=1/1");
        assert_eq!("".parse::<PreAllocation>().unwrap(), PreAllocation::default());
        for bad in ["blue", "=1", "blue=x"] {
            assert!(bad.parse::<PreAllocation>().is_err(), "{bad}");
        }
    }
}

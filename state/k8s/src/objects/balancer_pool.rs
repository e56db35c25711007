//! Parses CiliumLoadBalancerIPPools.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use model::{BalancerPool, Prefix};
use serde_json::Value;

use super::policy::selector;
use crate::Refused;
use crate::strict::PathValue;

pub(super) fn parse(value: &Value) -> Result<BalancerPool, Refused> {
    let mut spec = PathValue::spec(value)?.fields()?;
    let has_ends = spec.take("allowFirstLastIPs").map_or(Ok(true), |at| at.boolean())?;
    // `cidrs` is the name before Cilium 1.15.
    let blocks =
        [spec.list("blocks", |at| block(at, has_ends))?, spec.list("cidrs", |at| block(at, has_ends))?].concat();
    let services = selector::plain(spec.take("serviceSelector"))?;
    let is_disabled = spec.switch("disabled")?;
    spec.finish()?;
    Ok(BalancerPool { blocks, services, is_disabled })
}

fn block(at: &PathValue<'_>, has_ends: bool) -> Result<RangeInclusive<IpAddr>, Refused> {
    let mut fields = at.fields()?;
    let given = ["cidr", "start", "stop"].map(|name| fields.take(name));
    fields.finish()?;
    match given {
        [Some(cidr), None, None] => Ok(addresses(cidr.parse()?, has_ends)),
        [None, Some(start), stop] => {
            let (start, stop): (IpAddr, IpAddr) = (start.parse()?, stop.unwrap_or(start).parse()?);
            if start.is_ipv4() != stop.is_ipv4() || start > stop {
                return at.refuse(format!("no addresses lie from {start} to {stop}"));
            }
            Ok(start..=stop)
        }
        _ => at.refuse("a block has either cidr, or start and stop"),
    }
}

/// A range of one or two addresses always keeps its ends.
fn addresses(cidr: Prefix, has_ends: bool) -> RangeInclusive<IpAddr> {
    let (first, all) = match cidr.addr() {
        IpAddr::V4(ip) => (ip.to_bits().into(), u32::MAX.into()),
        IpAddr::V6(ip) => (ip.to_bits(), u128::MAX),
    };
    let host_bits = all.unbounded_shr(cidr.bits().into());
    let cut = u128::from(!has_ends && host_bits > 1);
    let ip = |bits: u128| if cidr.is_ipv4() { IpAddr::V4((bits as u32).into()) } else { IpAddr::V6(bits.into()) };
    ip(first + cut)..=ip((first | host_bits) - cut)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn blocks_are_ranges_or_named_mistakes() {
        for (ends, block, expected) in [
            ("Yes", json!({"cidr": "192.0.2.0/24"}), "[192.0.2.0..=192.0.2.255]"),
            ("No", json!({"cidr": "fd00::/112"}), "[fd00::1..=fd00::fffe]"),
            ("No", json!({"cidr": "fd00::7/128"}), "[fd00::7..=fd00::7]"),
            ("No", json!({"start": "192.0.2.7"}), "[192.0.2.7..=192.0.2.7]"),
            (
                "No",
                json!({"start": "192.0.2.7", "stop": "::1"}),
                "spec.blocks[0]: no addresses lie from 192.0.2.7 to ::1",
            ),
            ("No", json!({"stop": "::1"}), "spec.blocks[0]: a block has either cidr, or start and stop"),
        ] {
            let pool = parse(&json!({"spec": {"allowFirstLastIPs": ends, "blocks": [block]}}));
            assert_eq!(pool.map_or_else(|error| error.to_string(), |pool| format!("{:?}", pool.blocks)), expected);
        }
    }
}

//! Parses CiliumL2AnnouncementPolicies.

use model::{AnnouncementPolicy, DevicePattern};
use serde_json::Value;

use super::policy::selector;
use crate::Refused;
use crate::strict::PathValue;

/// Each pattern may take a megabyte.
const MAX_PATTERNS: usize = 64;

pub(super) fn parse(value: &Value) -> Result<AnnouncementPolicy, Refused> {
    let mut spec = PathValue::spec(value)?.fields()?;
    if value["spec"]["interfaces"].as_array().is_some_and(|all| all.len() > MAX_PATTERNS) {
        return Err(Refused::at("spec.interfaces", format!("more than {MAX_PATTERNS} expressions: join them with |")));
    }
    let pattern = |at: &PathValue<'_>| {
        DevicePattern::new(at.text()?).map_or_else(|| at.refuse("not a regular expression like ^eth[0-9]+"), Ok)
    };
    let policy = AnnouncementPolicy {
        nodes: selector::plain(spec.take("nodeSelector"))?,
        services: selector::plain(spec.take("serviceSelector"))?,
        interfaces: spec.list("interfaces", pattern)?,
        external_ips: spec.switch("externalIPs")?,
        load_balancer_ips: spec.switch("loadBalancerIPs")?,
    };
    spec.finish()?;
    Ok(policy)
}

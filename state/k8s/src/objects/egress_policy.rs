//! Parses CiliumEgressGatewayPolicies.

use model::{EgressPolicy, EgressSource, Gateway, Requirement, SelectorKey, keys};
use serde_json::Value;

use super::policy::selector;
use crate::Refused;
use crate::strict::PathValue;

pub(super) fn parse(value: &Value) -> Result<EgressPolicy, Refused> {
    let at = PathValue::spec(value)?;
    let mut spec = at.fields()?;
    let mut policy = EgressPolicy {
        sources: spec.list("selectors", source)?,
        destinations: spec.list("destinationCIDRs", PathValue::parse)?,
        excluded: spec.list("excludedCIDRs", PathValue::parse)?,
        gateways: spec.list("egressGateways", gateway)?,
    };
    if let Some(single) = spec.take("egressGateway").filter(|_| policy.gateways.is_empty()) {
        policy.gateways.push(gateway(&single)?);
    }
    spec.finish()?;
    if policy.sources.is_empty() || policy.destinations.is_empty() || policy.gateways.is_empty() {
        return at.refuse("selectors, destinationCIDRs and egressGateway are required");
    }
    Ok(policy)
}

fn source(at: &PathValue<'_>) -> Result<EgressSource, Refused> {
    let mut fields = at.fields()?;
    let [pods, namespaces, nodes] = ["podSelector", "namespaceSelector", "nodeSelector"].map(|name| fields.take(name));
    fields.finish()?;
    if pods.is_none() && namespaces.is_none() {
        return at.refuse("podSelector or namespaceSelector is required; {} selects all");
    }
    let mut requirements = vec![Requirement::exists(SelectorKey::k8s(keys::POD_NAMESPACE))];
    requirements.extend_from_slice(selector::plain(pods)?.requirements());
    for Requirement { key, operator } in selector::plain(namespaces)?.requirements().iter().cloned() {
        requirements
            .push(Requirement { key: SelectorKey::k8s(&[keys::NAMESPACE_LABELS, &key.key].concat()), operator });
    }
    Ok(EgressSource { pods: selector::build(at, requirements)?, nodes: selector::plain(nodes)? })
}

fn gateway(at: &PathValue<'_>) -> Result<Gateway, Refused> {
    let mut fields = at.fields()?;
    let [nodes, interface, ip] =
        ["nodeSelector", "interface", "egressIP"].map(|name| fields.take(name).filter(|at| at.value != ""));
    fields.finish()?;
    if nodes.is_none() || (interface.is_some() && ip.is_some()) {
        return at.refuse("a gateway has a nodeSelector, and at most one of interface and egressIP");
    }
    let (interface, ip) = (interface.map(|at| at.parse()).transpose()?, ip.map(|at| at.parse()).transpose()?);
    Ok(Gateway { nodes: selector::plain(nodes)?, interface, ip })
}

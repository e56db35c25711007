//! Tests of CiliumEgressGatewayPolicies. A probe that is "allowed" must arrive from the gateway, any other one directly.

use serde_json::{Value, json};

use super::super::scenario::Action;
use super::super::scenario::Scenario::PodToOutside;
use super::super::topology::Role;
use super::policy::Policy;
use super::{Catalog, Need};

pub(super) fn add(catalog: &mut Catalog) {
    let is_selected = |a: &Action<'_>| a.from.role == Role::Client;
    catalog.test("egress-gateway", &[PodToOutside], is_selected, |p| spec(p, &[])).needs(Need::EgressGateway);
    let is_included = |a: &Action<'_>| a.from.role == Role::Client && a.to.role == Role::External;
    let excluding = |p: &Policy<'_>| spec(p, &p.hosts(Role::OtherExternal));
    catalog.test("egress-gateway-excluded-cidrs", &[PodToOutside], is_included, excluding).needs(Need::EgressGateway);
}

fn spec(p: &Policy<'_>, excluded: &[String]) -> Value {
    let destinations = [p.hosts(Role::External), p.hosts(Role::OtherExternal)].concat();
    let node = json!({"matchLabels": {"kubernetes.io/hostname": p.topology.gateway_hostname}});
    json!({
        "selectors": [{"podSelector": p.subject(json!({"name": Role::Client.name()}))}],
        "destinationCIDRs": destinations,
        "excludedCIDRs": excluded,
        "egressGateway": {"nodeSelector": node, "egressIP": p.topology.egress_ip()},
    })
}

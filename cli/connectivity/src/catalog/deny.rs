//! Tests of default deny, and of deny rules. A deny rule stands beside a rule that allows everything, and must win.

use serde_json::{Value, json};

use super::super::echo::PORT;
use super::super::objects::PORT_NAME;
use super::super::scenario::Action;
use super::super::scenario::Scenario::*;
use super::super::topology::Role;
use super::allow::{client2, echo, kind};
use super::policy::{ACCOUNT, Policy, pings, tcp};
use super::{Catalog, Need};

pub(super) fn add(catalog: &mut Catalog) {
    everything(catalog);
    pods(catalog);
    outside(catalog);
    nodes(catalog);
}

fn everything(c: &mut Catalog) {
    let spec = |p: &Policy<'_>| json!({"endpointSelector": p.subject(json!({})), "ingress": [{}]});
    c.test("all-ingress-deny", &[PodToPod, PodToCidr], |a| a.to.role.is_external(), spec)
        .knp(|_| json!({"podSelector": {}, "policyTypes": ["Ingress"]}))
        .ccnp();
    c.test("all-ingress-deny-from-outside", &[FromCidrToPod], |_| false, spec);
    c.test(
        "all-egress-deny",
        &[PodToPod, PodToCidr],
        |_| false,
        |p| json!({"endpointSelector": p.subject(json!({})), "egress": [{}]}),
    )
    .knp(|_| json!({"podSelector": {}, "policyTypes": ["Egress"]}))
    .ccnp();
    c.test(
        "all-entities-deny",
        &[PodToPod, PodToHost, PodToCidr],
        |_| false,
        |p| out(kind(p, "client"), json!({"toEntities": ["all"]})),
    );
}

fn pods(c: &mut Catalog) {
    let spec = |p: &Policy<'_>| into(kind(p, "echo"), json!({"fromEndpoints": [client2(p)]}));
    c.test("echo-ingress-from-other-client-deny", &[PodToPod], |a| a.from.role != Role::Client2, spec).ccnp();
    let spec = |p: &Policy<'_>| into(kind(p, "client"), json!({"fromEndpoints": [client2(p)], "icmps": pings()}));
    let allows = |a: &Action<'_>| a.from.role != Role::Client2 || a.port != 0;
    c.test("client-ingress-from-other-client-icmp-deny", &[ClientToClient], allows, spec).ccnp();
    let spec = |p: &Policy<'_>| out(kind(p, "client"), json!({"toEndpoints": [echo(p)], "toPorts": tcp(PORT)}));
    c.test("client-egress-to-echo-deny", &[PodToPod, PodToService], |a| a.port != PORT, spec).ccnp();

    let only_client = |a: &Action<'_>| a.from.role != Role::Client || a.port != PORT;
    let spec = |p: &Policy<'_>| {
        into(kind(p, "echo"), json!({"fromEndpoints": [p.peer(json!({"name": "client"}))], "toPorts": tcp(PORT_NAME)}))
    };
    c.test("client-ingress-to-echo-named-port-deny", &[PodToPod], only_client, spec).ccnp();
    let spec = |p: &Policy<'_>| {
        out(p.subject_by_expression(), json!({"toEndpoints": [p.echo_by_expression()], "toPorts": tcp(PORT)}))
    };
    c.test("client-egress-to-echo-expression-deny", &[PodToPod], only_client, spec).ccnp();
    let spec = |p: &Policy<'_>| {
        out(p.subject(json!({ACCOUNT: "client"})), json!({"toEndpoints": [echo(p)], "toPorts": tcp(PORT)}))
    };
    c.test("client-with-service-account-egress-to-echo-deny", &[PodToPod], only_client, spec).ccnp();
    let spec =
        |p: &Policy<'_>| out(kind(p, "client"), json!({"toEndpoints": [p.peer(json!({ACCOUNT: Role::Echo.name()}))]}));
    c.test(
        "client-egress-to-echo-service-account-deny",
        &[PodToPod, ClientToClient],
        |a| a.to.role != Role::Echo,
        spec,
    )
    .ccnp();
}

fn outside(c: &mut Catalog) {
    let second = |a: &Action<'_>| a.to.role == Role::OtherExternal;
    let spec = |p: &Policy<'_>| out(kind(p, "client"), json!({"toCIDRSet": p.external_except_other()}));
    c.test("client-egress-to-cidr-deny", &[PodToCidr], second, spec).ccnp();
    // Without a rule that allows, the exception is not allowed either.
    let spec = |p: &Policy<'_>| {
        let denied = json!({"toCIDRSet": p.external_except_other()});
        json!({"endpointSelector": kind(p, "client"), "egressDeny": [denied]})
    };
    c.test("client-egress-to-cidr-deny-default", &[PodToCidr], |_| false, spec).ccnp();
    let spec = |p: &Policy<'_>| out(kind(p, "client"), json!({"toCIDRSet": [{"cidrGroupRef": p.namespace}]}));
    c.test("client-egress-to-cidrgroup-deny", &[PodToCidr], second, spec);
}

/// These policies select every node. So they have no default deny, and deny only traffic with one of the test's pods.
fn nodes(c: &mut Catalog) {
    fn deny(rules: &str, denied: Value) -> Value {
        json!({"nodeSelector": {}, "enableDefaultDeny": {"ingress": false, "egress": false}, rules: [denied]})
    }
    let spec = |p: &Policy<'_>| deny("ingressDeny", json!({"fromEndpoints": [client2(p)]}));
    c.test("host-firewall-ingress", &[PodToOwnHost], |a| a.from.role != Role::Client2, spec).needs(Need::HostFirewall);
    let spec =
        |p: &Policy<'_>| deny("egressDeny", json!({"toEndpoints": [p.peer(json!({"name": Role::Echo.name()}))]}));
    c.test("host-firewall-egress", &[HostToPod], |a| a.to.role != Role::Echo, spec).needs(Need::HostFirewall);
}

fn into(subject: Value, denied: Value) -> Value {
    json!({"endpointSelector": subject, "ingress": [{"fromEntities": ["all"]}], "ingressDeny": [denied]})
}

fn out(subject: Value, denied: Value) -> Value {
    json!({"endpointSelector": subject, "egress": [{"toEntities": ["all"]}], "egressDeny": [denied]})
}

//! Tests of policies that allow something, and so deny the rest.

use serde_json::{Value, json};

use super::super::dns;
use super::super::echo::PORT;
use super::super::probe::Probe;
use super::super::scenario::Action;
use super::super::scenario::Scenario::*;
use super::super::topology::Role;
use super::policy::{ACCOUNT, CLUSTER, Policy, pings, tcp};
use super::{Catalog, Need};

pub(super) fn add(catalog: &mut Catalog) {
    ingress(catalog);
    authenticated(catalog);
    egress(catalog);
    entities(catalog);
    outside(catalog);
}

fn authenticated(c: &mut Catalog) {
    fn spec(p: &Policy<'_>, mode: &str) -> Value {
        into(p, "echo", json!({"fromEndpoints": [client2(p)], "authentication": {"mode": mode}}))
    }
    c.test("echo-ingress-auth-always-fail", &[PodToPod], |_| false, |p| spec(p, "test-always-fail"))
        .needs(Need::Authentication);
    c.test("echo-ingress-mutual-auth-spiffe", &[PodToPod], |a| a.from.role == Role::Client2, |p| spec(p, "required"))
        .needs(Need::Authentication);
}

fn ingress(c: &mut Catalog) {
    c.test(
        "client-ingress",
        &[ClientToClient],
        |a| a.from.role == Role::Client2,
        |p| into(p, "client", json!({"fromEndpoints": [client2(p)]})),
    )
    .knp(|p| json!({"podSelector": kind(p, "client"), "ingress": [{"from": [{"podSelector": client2(p)}]}]}))
    .ccnp();
    let spec = |p: &Policy<'_>| into(p, "client", json!({"fromEndpoints": [client2(p)], "icmps": pings()}));
    c.test("client-ingress-icmp", &[ClientToClient], |a| a.from.role == Role::Client2 && a.port == 0, spec).ccnp();
    let spec = |p: &Policy<'_>| into(p, "echo", json!({"fromEndpoints": [client2(p)], "toPorts": tcp(PORT)}));
    let allows = |a: &Action<'_>| a.to.role == Role::Foreign || a.from.role == Role::Client2 && a.port == PORT;
    c.test("echo-ingress", &[PodToPod, PodToService, AcrossNamespaces], allows, spec)
        .knp(|p| {
            let rule = json!({"from": [{"podSelector": client2(p)}], "ports": [{"port": PORT}]});
            json!({"podSelector": kind(p, "echo"), "ingress": [rule]})
        })
        .ccnp();
    c.test("echo-ingress-from-outside", &[FromCidrToPod, PodToPod], allows, spec);
    let spec = |p: &Policy<'_>| {
        let mut peer = p.foreign();
        peer["matchExpressions"] = json!([{"key": CLUSTER, "operator": "Exists"}]);
        into(p, "echo", json!({"fromEndpoints": [peer]}))
    };
    c.test("ingress-from-specific-ns", &[AcrossNamespaces, PodToPod], |a| a.scenario == AcrossNamespaces, spec).ccnp();
}

fn egress(c: &mut Catalog) {
    let spec = |p: &Policy<'_>| out(p, json!({"toEndpoints": [echo(p)], "toPorts": tcp(PORT)}));
    c.test("client-egress", &[PodToPod, PodToService, ClientToClient], |a| a.to.role.is_echo() && a.port == PORT, spec)
        .knp(|p| knp_out(kind(p, "client"), json!({"to": [{"podSelector": echo(p)}], "ports": [{"port": PORT}]})))
        .ccnp();
    let only_client = |a: &Action<'_>| a.from.role != Role::Client || a.to.role.is_echo() && a.port == PORT;
    let spec = |p: &Policy<'_>| {
        egress_of(p.subject_by_expression(), json!({"toEndpoints": [p.echo_by_expression()], "toPorts": tcp(PORT)}))
    };
    c.test("client-egress-expression", &[PodToPod, ClientToClient], only_client, spec)
        .knp(|p| {
            knp_out(
                p.subject_by_expression(),
                json!({"to": [{"podSelector": p.echo_by_expression()}], "ports": [{"port": PORT}]}),
            )
        })
        .ccnp();
    let spec = |p: &Policy<'_>| {
        egress_of(p.subject(json!({ACCOUNT: "client"})), json!({"toEndpoints": [echo(p)], "toPorts": tcp(PORT)}))
    };
    c.test("client-with-service-account-egress-to-echo", &[PodToPod], only_client, spec).ccnp();
    let spec = |p: &Policy<'_>| out(p, json!({"toEndpoints": [p.peer(json!({ACCOUNT: Role::Echo.name()}))]}));
    c.test("client-egress-to-echo-service-account", &[PodToPod, ClientToClient], |a| a.to.role == Role::Echo, spec)
        .ccnp();
    let spec = |p: &Policy<'_>| out(p, json!({"toEndpoints": [p.foreign()]}));
    c.test("egress-to-specific-namespace", &[AcrossNamespaces, PodToPod], |a| a.scenario == AcrossNamespaces, spec)
        .ccnp();
    let spec = |p: &Policy<'_>| {
        out(p, json!({"toEndpoints": [p.subject(json!({"kind": "echo", CLUSTER: p.remote_cluster()}))]}))
    };
    c.test("clustermesh-policy-cnp", &[PodToPod, PodToService], |a| a.to.is_remote, spec).needs(Need::RemoteCluster);
}

fn entities(c: &mut Catalog) {
    let spec = |p: &Policy<'_>| {
        let (from, to) = (json!({"fromEntities": ["cluster-mesh"]}), json!({"toEntities": ["cluster-mesh"]}));
        json!({"endpointSelector": p.subject(json!({})), "ingress": [from], "egress": [to]})
    };
    c.test(
        "allow-all-except-world",
        &[PodToPod, ClientToClient, PodToService, PodToHost, PodToCidr],
        |a| !a.to.role.is_external(),
        spec,
    )
    .ccnp();
    let spec = |p: &Policy<'_>| out(p, json!({"toEntities": ["cluster"]}));
    let is_local = |a: &Action<'_>| !a.to.is_remote && !a.to.role.is_external();
    c.test("cluster-entity", &[ClientToClient, PodToCidr], is_local, spec).ccnp();
    c.test("cluster-entity-multi-cluster", &[PodToPod], is_local, spec).needs(Need::RemoteCluster);
    let spec = |p: &Policy<'_>| out(p, json!({"toEntities": ["host", "remote-node"]}));
    c.test("host-entity-egress", &[PodToHost, PodToPod], |a| a.to.role == Role::Node, spec).ccnp();
    let spec = |p: &Policy<'_>| into(p, "echo", json!({"fromEntities": ["host", "remote-node"]}));
    c.test("host-entity-ingress", &[HostToPod, PodToPod], |a| a.from.role == Role::Node, spec).ccnp();
}

fn outside(c: &mut Catalog) {
    let spec = |p: &Policy<'_>| out(p, json!({"toEntities": ["world"], "toPorts": p.external_port()}));
    c.test("to-entities-world", &[PodToCidr, PodToPod], |a| a.to.role.is_external(), spec).ccnp();
    let first = |a: &Action<'_>| a.to.role == Role::External;
    c.test("to-cidr-external", &[PodToCidr], first, |p| out(p, json!({"toCIDRSet": p.external_except_other()})))
        .knp(|p| {
            let blocks: Vec<_> = p.external_except_other().into_iter().map(|set| json!({"ipBlock": set})).collect();
            knp_out(kind(p, "client"), json!({"to": blocks}))
        })
        .ccnp();
    c.test("client-egress-to-cidrgroup", &[PodToCidr], first, |p| {
        out(p, json!({"toCIDRSet": [{"cidrGroupRef": p.namespace}]}))
    });
    let spec = |p: &Policy<'_>| into(p, "echo", json!({"fromCIDR": p.hosts(Role::External)}));
    c.test("from-cidr-host-netns", &[FromCidrToPod, PodToPod], |a| a.from.role == Role::External, spec);
    let is_allowed_name = |a: &Action<'_>| matches!(&a.probe, Probe::Resolve(_, name, None) if name != dns::FORBIDDEN);
    c.test("dns-only", &[PodToDns, PodToPod, PodToWorld], is_allowed_name, |p| out(p, dns_rule(p)));
    let spec = |p: &Policy<'_>| {
        let name = json!({"toFQDNs": [{"matchName": dns::EXTERNAL}], "toPorts": p.external_port()});
        json!({"endpointSelector": kind(p, "client"), "egress": [dns_rule(p), name]})
    };
    c.test("to-fqdns", &[PodToWorld], first, spec);
}

pub(super) fn kind(p: &Policy<'_>, kind: &str) -> Value {
    p.subject(json!({"kind": kind}))
}

pub(super) fn client2(p: &Policy<'_>) -> Value {
    p.peer(json!({"other": "client"}))
}

pub(super) fn echo(p: &Policy<'_>) -> Value {
    p.peer(json!({"kind": "echo"}))
}

/// One ingress rule for the pods of a kind.
pub(super) fn into(p: &Policy<'_>, pods: &str, rule: Value) -> Value {
    json!({"endpointSelector": kind(p, pods), "ingress": [rule]})
}

/// One egress rule for the clients.
pub(super) fn out(p: &Policy<'_>, rule: Value) -> Value {
    egress_of(kind(p, "client"), rule)
}

fn egress_of(subject: Value, rule: Value) -> Value {
    json!({"endpointSelector": subject, "egress": [rule]})
}

fn knp_out(subject: Value, rule: Value) -> Value {
    json!({"podSelector": subject, "policyTypes": ["Egress"], "egress": [rule]})
}

fn dns_rule(p: &Policy<'_>) -> Value {
    let port =
        json!({"ports": [{"port": "53", "protocol": "UDP"}], "rules": {"dns": [{"matchPattern": dns::ALLOWED}]}});
    json!({"toEndpoints": [echo(p)], "toPorts": [port]})
}

//! Tests of HTTP rules and of Ingress.

use serde_json::{Value, json};

use super::super::echo::PORT;
use super::super::objects::PORT_NAME;
use super::super::probe::Probe;
use super::super::scenario::Action;
use super::super::scenario::Scenario::{
    HttpFromOutside, HttpToNodePort, HttpToPod, HttpToService, OutsideToIngress, PodToIngress, PodToPod,
};
use super::super::topology::Role;
use super::allow::{client2, echo, into, out};
use super::policy::{Policy, tcp};
use super::{Catalog, Need};

pub(super) fn add(c: &mut Catalog) {
    let allows = |a: &Action<'_>| a.from.role == Role::Client2 && request(a) == "GET /public";
    c.test("echo-ingress-l7", &[HttpToPod], allows, |p| ingress(p, PORT)).needs(Need::Envoy);
    c.test("echo-ingress-l7-named-port", &[HttpToPod], allows, |p| ingress(p, PORT_NAME)).needs(Need::Envoy);
    let allows = |a: &Action<'_>| request(a) == "GET /public";
    c.test("client-egress-l7", &[HttpToPod, HttpToService], allows, |p| egress(p, PORT, &public())).needs(Need::Envoy);
    let spec = |p: &Policy<'_>| egress(p, PORT_NAME, &public());
    c.test("client-egress-l7-named-port", &[HttpToPod], allows, spec).needs(Need::Envoy);
    let spec = |p: &Policy<'_>| into(p, "echo", json!({"toPorts": ports(PORT, &public())}));
    let ways = [HttpToService, HttpToNodePort, HttpToPod];
    c.test("east-west-loadbalancing-with-l7-policy", &ways, allows, spec).needs(Need::Envoy);
    let spec = |p: &Policy<'_>| egress(p, PORT, &json!({"method": "POST"}));
    c.test("client-egress-l7-method", &[HttpToPod], |a| request(a).starts_with("POST"), spec).needs(Need::Envoy);
    let spec = |p: &Policy<'_>| into(p, "echo", json!({"toPorts": ports(PORT, &public())}));
    c.test("north-south-loadbalancing-with-l7-policy", &[HttpFromOutside], allows, spec).needs(Need::Envoy);
    c.open("pod-to-ingress-service", &[PodToIngress]);
    let spec = |p: &Policy<'_>| into(p, "echo", json!({"fromEntities": ["ingress"]}));
    c.test(
        "pod-to-ingress-service-allow-ingress-identity",
        &[PodToIngress, PodToPod],
        |a| a.scenario == PodToIngress,
        spec,
    );
    c.open("outside-to-ingress-service", &[OutsideToIngress]);
}

fn request<'a>(action: &'a Action<'_>) -> &'a str {
    match &action.probe {
        Probe::Http(_, request, _) | Probe::HttpBack(_, _, request, _) => request,
        _ => "",
    }
}

fn public() -> Value {
    json!({"method": "GET", "path": "/public.*"})
}

fn ports(port: impl ToString, rule: &Value) -> Value {
    let mut ports = tcp(port);
    ports[0]["rules"] = json!({"http": [rule]});
    ports
}

fn ingress(p: &Policy<'_>, port: impl ToString) -> Value {
    into(p, "echo", json!({"fromEndpoints": [client2(p)], "toPorts": ports(port, &public())}))
}

fn egress(p: &Policy<'_>, port: impl ToString, rule: &Value) -> Value {
    out(p, json!({"toEndpoints": [echo(p)], "toPorts": ports(port, rule)}))
}

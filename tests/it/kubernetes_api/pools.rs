//! The operator writes addresses from pools to the status of Services.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Mesh, wait_until};

use super::objects::{WITHIN, api};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const POOLS: &str = "/apis/cilium.io/v2/ciliumloadbalancerippools";

/// A Service's spec. It has no node port, because a random one could be the one that the chart asks for later.
pub(super) fn load_balancer() -> Value {
    json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": [{"port": 80}]})
}

pub(super) fn services_get_addresses_and_foreign_ones_stay(mesh: &mut Mesh) -> Result<()> {
    let object = |name: &str, field: &str, value| json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, field: value});
    let status = |ip: &str| json!({"loadBalancer": {"ingress": [{"ip": ip}]}});
    for name in ["cloud", "first", "second"] {
        api(mesh).apply(SERVICES, &object(name, "spec", load_balancer()))?;
    }
    api(mesh).apply_status(SERVICES, &object("cloud", "status", status("192.0.2.0")))?;
    let has = |mesh: &Mesh, name: &str, ip: Value, condition: Value| {
        wait_until(&format!("{name} has the address {ip}"), WITHIN, || {
            let status = api(mesh).get(&format!("{SERVICES}/{name}"))?["status"].take();
            ensure!(
                status["loadBalancer"]["ingress"][0]["ip"] == ip && status["conditions"][0]["status"] == condition,
                "{status}"
            );
            Ok(())
        })
    };
    let spec = json!({"blocks": [{"cidr": "192.0.2.0/31"}]});
    let pool = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumLoadBalancerIPPool", "metadata": {"name": "p"}, "spec": spec});
    api(mesh).apply(POOLS, &pool)?;
    has(mesh, "first", json!("192.0.2.1"), json!("True"))?;
    has(mesh, "second", Value::Null, json!("False"))?;
    api(mesh).delete(&format!("{SERVICES}/first"))?;
    has(mesh, "second", json!("192.0.2.1"), json!("True"))?;
    api(mesh).delete(&format!("{POOLS}/p"))?;
    has(mesh, "second", Value::Null, Value::Null)?;
    has(mesh, "cloud", json!("192.0.2.0"), Value::Null)?;

    let operator = mesh.operators.get_mut("east").context("no operator")?;
    let words = [operator.command_line(), &["--default-lb-service-ipam=none".to_owned()]].concat();
    operator.stop()?;
    mesh.restart_as(|parts| parts.operators.get_mut("east"), words)?;
    let mut named = load_balancer();
    named["loadBalancerClass"] = json!("io.cilium/l2-announcer");
    api(mesh).apply(SERVICES, &object("third", "spec", named))?;
    api(mesh).apply(POOLS, &pool)?;
    // The pool has one free address, and `second` is older.
    has(mesh, "third", json!("192.0.2.1"), json!("True"))?;
    api(mesh).delete(&format!("{POOLS}/p"))
}

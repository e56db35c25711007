//! The addresses of a Service's load balancer, in its status.

use std::time::SystemTime;

use model::{Assigned, BalancerRequest, ServiceName};
use serde_json::json;

use super::row::{Action, Write};
use crate::timestamp;

/// Sets the addresses, and a condition with the problem. Without either, both fields are left to other controllers.
pub fn balancer_status(service: &ServiceName, assigned: &Assigned, now: SystemTime) -> Write {
    let (namespace, name) = (service.namespace(), service.name());
    let ingress: Vec<_> = assigned.load_balancer_ips.iter().map(|ip| json!({"ip": ip})).collect();
    let (status, reason) = if assigned.problem.is_empty() { ("True", "satisfied") } else { ("False", "no_address") };
    let condition = json!({
        "type": BalancerRequest::CONDITION, "status": status, "reason": reason, "message": assigned.problem,
        "lastTransitionTime": timestamp::seconds(now),
    });
    let conditions = Vec::from_iter((*assigned != Assigned::default()).then_some(condition));
    let body = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": namespace, "name": name},
        "status": {"loadBalancer": {"ingress": ingress}, "conditions": conditions},
    });
    Write { path: format!("/api/v1/namespaces/{namespace}/services/{name}/status").into(), action: Action::Apply, body }
}

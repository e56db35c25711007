//! Reports fields of a Service that are not supported yet.

use k8s_openapi::api::core::v1::ServiceSpec;

use crate::Remark;

/// Returns a remark for each field without effect.
pub(super) fn fields(spec: &ServiceSpec) -> Vec<Remark> {
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    let is_load_balancer = text(&spec.type_) == "LoadBalancer";
    let has_node_port = spec.ports.iter().flatten().any(|port| port.node_port.is_some_and(|port| port != 0));
    let asked = |list: &Option<Vec<String>>| list.as_ref().is_some_and(|list| !list.is_empty());
    let unserved = [
        (is_load_balancer, "spec.type", "LoadBalancer has no effect yet: pods reach the cluster address alone"),
        (
            text(&spec.type_) == "NodePort" || has_node_port && !is_load_balancer,
            "spec.type",
            "NodePort has no effect yet: pods reach the cluster address alone",
        ),
        (asked(&spec.external_ips), "spec.externalIPs", "it has no effect yet: pods reach the cluster address alone"),
        (
            text(&spec.session_affinity) == "ClientIP",
            "spec.sessionAffinity",
            "ClientIP has no effect yet: a client may meet another pod with each connection",
        ),
        (
            text(&spec.internal_traffic_policy) == "Local",
            "spec.internalTrafficPolicy",
            "Local has no effect yet: pods of other nodes answer as well",
        ),
    ];
    let remark = |(is_asked, path, rule): (bool, &str, &str)| {
        is_asked.then(|| Remark { path: path.to_owned(), rule: rule.to_owned(), degrades: false })
    };
    unserved.into_iter().filter_map(remark).collect()
}

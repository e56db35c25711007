//! Policies that hold today, and that 0.2.0 refuses whole.

use anyhow::Result;
use cli_support::kubernetes::{Cluster, items};
use model::HttpPattern;
use serde_json::Value;

use super::losses::Loss;
use crate::commands::objects::title;

/// The kinds that may have rules for HTTP.
const KINDS: [(&str, &str); 2] = [
    ("CiliumNetworkPolicy", "ciliumnetworkpolicies"),
    ("CiliumClusterwideNetworkPolicy", "ciliumclusterwidenetworkpolicies"),
];

/// The policies of all namespaces.
pub(super) async fn of_cluster(cluster: &Cluster) -> Result<Vec<Value>> {
    let mut policies = Vec::new();
    for (_, plural) in KINDS {
        policies.extend(cluster.list(&format!("/apis/cilium.io/v2/{plural}")).await?);
    }
    Ok(policies)
}

/// `objects` may be of any kind.
pub(super) fn loss(objects: &[Value]) -> Option<Loss> {
    let is_policy = |object: &&Value| KINDS.iter().any(|(kind, _)| object["kind"] == *kind);
    let is_refused = |text: &&str| text.parse().is_ok_and(|pattern: HttpPattern| !pattern.is_taken_by_0_2());
    let name = |policy: &Value| {
        let pattern = patterns(policy).find(is_refused)?;
        Some(format!("{} (`{pattern}`)", title(&k8s::applied_name(policy))))
    };
    let refused: Vec<String> = objects.iter().filter(is_policy).filter_map(name).collect();
    (!refused.is_empty()).then(|| {
        Loss::of_security(format!(
            "Pods become open on all ports: 0.2.0 drops these policies, because a pattern for HTTP is too large for it: {}. Write \
             that with ASCII classes such as [0-9], or with + in place of a count",
            refused.join(", ")
        ))
    })
}

fn patterns(policy: &Value) -> impl Iterator<Item = &str> {
    let specs = items(&policy["specs"]).chain([&policy["spec"]]);
    let entries = specs.flat_map(|spec| items(&spec["ingress"]).chain(items(&spec["egress"])));
    let rules = entries.flat_map(|entry| items(&entry["toPorts"])).flat_map(|ports| items(&ports["rules"]["http"]));
    rules.flat_map(|rule| [&rule["method"], &rule["path"], &rule["host"]]).filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(direction: &str, field: &str, pattern: &str) -> Value {
        json!({direction: [{"toPorts": [{"rules": {"http": [{}, {field: pattern}]}}]}]})
    }

    /// Regression: such rules were said to allow nothing, and 0.2.0 opened their pods.
    #[test]
    fn a_policy_is_named_if_0_2_cannot_compile_one_of_its_patterns() {
        let [(namespaced, _), (clusterwide, _)] = KINDS;
        let objects = [
            json!({"kind": namespaced, "metadata": {"name": "a"}, "spec": spec("ingress", "path", r"/\pL{1,32}")}),
            json!({"kind": clusterwide, "metadata": {"name": "b"}, "specs": [{}, spec("egress", "host", r"\d{1,255}")]}),
            json!({"kind": namespaced, "metadata": {"name": "c"}, "spec": spec("ingress", "path", r"/\w{1,32}/[0-9]{1,255}")}),
        ];
        let text = loss(&objects).unwrap().text;
        let named = r"CiliumNetworkPolicy default/a (`/\pL{1,32}`), CiliumClusterwideNetworkPolicy b (`\d{1,255}`).";
        assert!(text.contains(named), "{text}");
        assert_eq!(loss(&objects[2..]), None);
    }
}

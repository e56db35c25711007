//! Reads from a refused policy which pods it was meant to protect.

use model::{Requirement, SelectorKey, keys};
use serde_json::Value;

use super::selector;
use crate::kinds::{CLUSTERWIDE, NETWORK_POLICY};
use crate::objects::{ObjectKey, PolicyTarget};
use crate::strict::PathValue;

/// The pods that a refused policy selects.
pub(crate) fn policy_target(key: &ObjectKey, value: &Value) -> Option<PolicyTarget> {
    let (field, ingress, egress) = match key.kind {
        "CiliumNetworkPolicy" | CLUSTERWIDE => ("endpointSelector", "ingress", "egress"),
        NETWORK_POLICY => ("podSelector", "Ingress", "Egress"),
        _ => return None,
    };
    let spec = value.get("spec").or_else(|| match value.get("specs")?.as_array()?.as_slice() {
        [one] => Some(one),
        _ => None,
    });
    let subject = spec.and_then(|spec| {
        let at = PathValue { path: String::new(), value: spec.get(field)? };
        let mut requirements = selector::all(&at).ok()?;
        if !key.namespace.is_empty() {
            requirements.push(Requirement::is(SelectorKey::k8s(keys::POD_NAMESPACE), &key.namespace));
        }
        selector::build(&at, requirements).ok()
    });
    let says = |direction: &str| match spec {
        Some(spec) if key.kind == NETWORK_POLICY => {
            let types = spec.get("policyTypes").and_then(Value::as_array);
            types.map_or(direction == "Ingress" || spec.get("egress").is_some(), |types| {
                types.iter().any(|one| one == direction)
            })
        }
        // A misspelt `ingres` also counts as a direction.
        Some(spec) => spec.as_object().is_some_and(|spec| spec.keys().any(|key| key.starts_with(&direction[..4]))),
        None => true,
    };
    let (ingress, egress) = (says(ingress), says(egress));
    Some(PolicyTarget { subject, ingress: ingress || !egress, egress: egress || !ingress })
}

//! The Helm values with which an older release can go on.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Values that 0.2.0 does not follow, the one that turns each off, and what is lost then.
const LACKING: [(&str, &str, &str); 16] = [
    (
        "encryption.enabled",
        "false",
        "Traffic is no longer encrypted, and is interrupted until all agents of the mesh have restarted",
    ),
    ("authentication.mutual.spire.enabled", "false", "Rules that require authentication allow nothing"),
    (
        "tunnelProtocol",
        "vxlan",
        "The tunnel becomes VXLAN, so traffic is interrupted until all agents of the mesh have restarted",
    ),
    ("tunnelNotrack", "false", "Netfilter tracks the tunnel's packets"),
    ("bandwidthManager.enabled", "false", "The bandwidth of pods is not limited"),
    ("bgpControlPlane.enabled", "false", "Routers lose the routes that BGP gave them"),
    ("localRedirectPolicies.enabled", "false", "Local redirects end"),
    ("localRedirectPolicy", "false", "Local redirects end"),
    ("loadBalancer.l7.backend", "disabled", "Envoy balances no requests to Services"),
    ("ingressController.enabled", "false", "Ingresses are not served"),
    ("gatewayAPI.enabled", "false", "Gateways are not served"),
    ("envoyConfig.enabled", "false", "CiliumEnvoyConfigs have no effect"),
    ("l7Proxy", "false", "Ports with rules for HTTP or TLS allow nothing"),
    ("hubble.enabled", "false", "Hubble records no flows"),
    ("hubble.relay.enabled", "false", "Hubble's relay ends"),
    ("hubble.ui.enabled", "false", "Hubble's UI ends"),
];

/// Returns what is lost.
pub(super) fn turn_off(values: &mut Value) -> Vec<String> {
    let mut losses = Vec::new();
    for (path, off, loss) in LACKING {
        let off = value_of(off);
        if let Some(value) = values.pointer_mut(&format!("/{}", path.replace('.', "/")))
            && ![&off, &Value::Null, &json!("")].contains(&&*value)
        {
            *value = off;
            losses.push(format!("{path}: {loss}"));
        }
    }
    losses
}

/// The same for values that are not known: returns all that might be lost.
pub(super) fn turn_all_off(values: &mut Value) -> Vec<String> {
    let mut losses = Vec::new();
    for (path, off, loss) in LACKING {
        set(values, path, value_of(off));
        losses.push(format!("if you have set {path}: {loss}"));
    }
    losses
}

/// Whether a value belongs to a feature that [`turn_off`] ends.
pub(super) fn is_turned_off_for_0_2(path: &str) -> bool {
    LACKING.iter().any(|(switch, ..)| match switch.rsplit_once('.') {
        Some((section, _)) => path.strip_prefix(section).is_some_and(|rest| rest.starts_with('.')),
        None => path == *switch,
    })
}

pub(super) fn set(values: &mut Value, path: &str, value: Value) {
    *path.split('.').fold(values, |section, key| &mut section[key]) = value;
}

/// Every value that is no section, under its path.
pub(super) fn by_path(values: &Value) -> BTreeMap<String, &Value> {
    let mut all = BTreeMap::new();
    for (key, value) in values.as_object().into_iter().flatten() {
        if value.as_object().is_some_and(|keys| !keys.is_empty()) {
            all.extend(by_path(value).into_iter().map(|(path, value)| (format!("{key}.{path}"), value)));
        } else {
            all.insert(key.clone(), value);
        }
    }
    all
}

fn value_of(text: &str) -> Value {
    text.parse().unwrap_or_else(|_| json!(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_on_is_turned_off_and_named() {
        let mut values =
            json!({"encryption": {"enabled": true, "type": "ipsec"}, "tunnelProtocol": "geneve", "l7Proxy": false});
        assert_eq!(turn_off(&mut values).len(), 2);
        assert_eq!(
            values,
            json!({"encryption": {"enabled": false, "type": "ipsec"}, "tunnelProtocol": "vxlan", "l7Proxy": false})
        );
        assert!(turn_off(&mut values).is_empty());
    }
}

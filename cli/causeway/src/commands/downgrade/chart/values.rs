//! The Helm values with which an older release can go on.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Values that 0.2.0 does not follow, and the one that turns each off.
const LACKING: [(&str, &str); 16] = [
    ("encryption.enabled", "false"),
    ("authentication.mutual.spire.enabled", "false"),
    ("tunnelProtocol", "vxlan"),
    ("tunnelNotrack", "false"),
    ("bandwidthManager.enabled", "false"),
    ("bgpControlPlane.enabled", "false"),
    ("localRedirectPolicies.enabled", "false"),
    ("localRedirectPolicy", "false"),
    ("loadBalancer.l7.backend", "disabled"),
    ("ingressController.enabled", "false"),
    ("gatewayAPI.enabled", "false"),
    ("envoyConfig.enabled", "false"),
    ("l7Proxy", "false"),
    ("hubble.enabled", "false"),
    ("hubble.relay.enabled", "false"),
    ("hubble.ui.enabled", "false"),
];

/// Returns the paths of those that were on.
pub(super) fn turn_off(values: &mut Value) -> Vec<&'static str> {
    let mut paths = Vec::new();
    for (path, off) in LACKING {
        let off = value_of(off);
        if let Some(value) = values.pointer_mut(&format!("/{}", path.replace('.', "/")))
            && ![&off, &Value::Null, &json!("")].contains(&&*value)
        {
            *value = off;
            paths.push(path);
        }
    }
    paths
}

/// The same for values that are not known.
pub(super) fn turn_all_off(values: &mut Value) {
    for (path, off) in LACKING {
        set(values, path, value_of(off));
    }
}

/// Whether a value belongs to a feature that [`turn_off`] ends.
pub(super) fn is_turned_off_for_0_2(path: &str) -> bool {
    LACKING.iter().any(|(switch, _)| match switch.rsplit_once('.') {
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
        assert_eq!(turn_off(&mut values), ["encryption.enabled", "tunnelProtocol"]);
        assert_eq!(
            values,
            json!({"encryption": {"enabled": false, "type": "ipsec"}, "tunnelProtocol": "vxlan", "l7Proxy": false})
        );
        assert!(turn_off(&mut values).is_empty());
    }
}

//! The Helm values of a mesh. Functions on JSON only; what they do not name stays as the user wrote it.

use certificates::Details;
use serde_json::{Value, json};

const CLUSTERS: &str = "/clustermesh/config/clusters";

/// Where a cluster's API server is reached: addresses or one name, and a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) hosts: Vec<String>,
    pub(super) port: u16,
}

// === impl Access ===

impl Access {
    /// Each host with the port.
    pub(super) fn addresses(&self) -> Vec<String> {
        let bracketed = |host: &String| if host.contains(':') { format!("[{host}]") } else { host.clone() };
        self.hosts.iter().map(|host| format!("{}:{}", bracketed(host), self.port)).collect()
    }
}

/// Adds the fields of `patch`, and replaces what is not an object in both.
pub(super) fn merge(values: &mut Value, patch: Value) {
    match patch {
        Value::Object(fields) if values.is_object() => {
            fields.into_iter().for_each(|(key, value)| merge(&mut values[key], value));
        }
        other => *values = other,
    }
}

/// Turns the API server on. Certificates come from a CronJob, which renews them, unless the user has chosen otherwise.
pub(super) fn enable(values: &mut Value) {
    let mesh = &values["clustermesh"];
    let has_certificates = mesh["useAPIServer"] == true || mesh["config"]["enabled"] == true;
    let auto = &mesh["apiserver"]["tls"]["auto"];
    if !has_certificates && auto["enabled"] != false && auto["method"].is_null() {
        let schedule = auto["schedule"].as_str().unwrap_or("0 0 1 */4 *");
        let auto = json!({"enabled": true, "method": "cronJob", "schedule": schedule});
        merge(values, json!({"clustermesh": {"apiserver": {"tls": {"auto": auto}}}}));
    }
    merge(values, json!({"clustermesh": {"useAPIServer": true, "config": {"enabled": true}}}));
}

pub(super) fn disable(values: &mut Value) {
    merge(values, json!({"clustermesh": {"useAPIServer": false, "config": {"enabled": false, "clusters": []}}}));
}

/// Adds a remote cluster, or gives it another address. The clusters stay a list or a map, as they were.
pub(super) fn add_cluster(values: &mut Value, name: &str, access: &Access) {
    let mut clusters = values.pointer(CLUSTERS).filter(|all| !all.is_null()).cloned().unwrap_or_else(|| json!([]));
    let entry = match &mut clusters {
        Value::Array(list) => {
            let at = list.iter().position(|entry| entry["name"] == name).unwrap_or(list.len());
            list.resize(list.len().max(at + 1), json!({"name": name}));
            &mut list[at]
        }
        map => &mut map[name],
    };
    if let Some(fields) = entry.as_object_mut() {
        fields.retain(|key, _| !["address", "ips", "enabled"].contains(&key.as_str()));
    }
    merge(entry, json!({"ips": access.hosts, "port": access.port}));
    merge(values, json!({"clustermesh": {"config": {"enabled": true, "clusters": null}}}));
    values["clustermesh"]["config"]["clusters"] = clusters;
}

/// Removes a remote cluster. Returns whether it was there.
pub(super) fn remove_cluster(values: &mut Value, name: &str) -> bool {
    match values.pointer_mut(CLUSTERS) {
        Some(Value::Array(list)) => list.extract_if(.., |entry| entry["name"] == name).count() > 0,
        Some(Value::Object(map)) => map.remove(name).is_some(),
        _ => false,
    }
}

/// Whether the authorities to trust are in a ConfigMap of the user's, and not in the values.
pub(super) fn has_own_bundle(values: &Value) -> bool {
    values["tls"]["caBundle"]["enabled"] == true && bundle(values).is_empty()
}

/// The authorities that the values trust beside the cluster's own.
pub(super) fn bundle(values: &Value) -> Vec<Details> {
    let bundle = &values["tls"]["caBundle"];
    Details::all(bundle["content"].as_str().filter(|_| bundle["enabled"] == true).unwrap_or_default())
}

/// Trusts one more authority.
pub(super) fn trust(values: &mut Value, authority: &Details) {
    let mut all = bundle(values);
    if !all.contains(authority) {
        all.push(authority.clone());
        set_bundle(values, &all);
    }
}

/// No longer trusts an authority.
pub(super) fn distrust(values: &mut Value, authority: &Details) {
    let mut all = bundle(values);
    if all.extract_if(.., |one| one == authority).count() > 0 {
        set_bundle(values, &all);
    }
}

fn set_bundle(values: &mut Value, authorities: &[Details]) {
    let content: String = authorities.iter().map(Details::pem).collect();
    merge(values, json!({"tls": {"caBundle": {"enabled": !content.is_empty(), "content": content}}}));
}

/// The values that these commands write, without private keys.
pub(super) fn of_mesh(values: &Value) -> Value {
    let mut shown = json!({"clustermesh": values["clustermesh"]});
    if !values["tls"]["caBundle"].is_null() {
        shown["tls"] = json!({"caBundle": values["tls"]["caBundle"]});
    }
    hide_keys(&mut shown["clustermesh"]);
    shown
}

fn hide_keys(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            if fields.contains_key("cert") && fields.get("key").is_some_and(|key| key != "") {
                fields.insert("key".to_owned(), "(as before)".into());
            }
            fields.values_mut().for_each(hide_keys);
        }
        Value::Array(items) => items.iter_mut().for_each(hide_keys),
        _ => {}
    }
}

#[cfg(test)]
mod tests;

//! The Helm values of a mesh. Functions on JSON only; what they do not name stays as the user wrote it.

use certificates::Details;
use serde_json::{Value, json};

pub(super) use cli_support::kubernetes::helm::merge;

const CLUSTERS: &str = "/clustermesh/config/clusters";

/// Begins the line before an authority in the bundle. Readers of PEM skip it.
const AUTHORITY_OF: &str = "# Authority of cluster ";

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
    let heads = bundle_text(values).lines().filter_map(|line| line.strip_prefix(AUTHORITY_OF));
    for cluster in heads.map(str::to_owned).collect::<Vec<_>>() {
        set_authority(values, &cluster, None);
    }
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
    Details::all(bundle_text(values))
}

/// Trusts this authority for a cluster, in place of the one that it had; `None`: no longer any. A line before each
/// authority names its cluster, so those of others and those that the user has added stay.
pub(super) fn set_authority(values: &mut Value, cluster: &str, authority: Option<&Details>) {
    const END: &str = "-----END CERTIFICATE-----\n";
    let (head, old) = (format!("{AUTHORITY_OF}{cluster}\n"), bundle_text(values));
    let block = authority.map(|authority| head.clone() + &authority.pem()).unwrap_or_default();
    let whole = if old.is_empty() { String::new() } else { format!("{}\n", old.trim_end()) };
    let content = match whole.split_once(&head) {
        Some((before, rest)) => format!("{before}{block}{}", rest.split_once(END).map_or("", |(_, after)| after)),
        None if block.is_empty() => return,
        None => whole + &block,
    };
    merge(values, json!({"tls": {"caBundle": {"enabled": !content.is_empty(), "content": content}}}));
}

fn bundle_text(values: &Value) -> &str {
    let bundle = &values["tls"]["caBundle"];
    bundle["content"].as_str().filter(|_| bundle["enabled"] == true).unwrap_or_default()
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

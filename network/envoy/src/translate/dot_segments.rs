//! Refuses paths that have a dot segment only once a backend has decoded them, such as `/public/..%2fsecret`.
//!
//! Envoy's own normalisation leaves those. Other escaped slashes pass, because APIs have them in names.

use serde_json::{Value, json};

use super::config::list;

const HIDDEN_DOT_SEGMENT: &str = r"(?i)\C*(/|%2f|%5c)(\.|%2e){2}((/|%2f|%5c|;|%3b)\C*)?";

/// `table` is a RouteConfiguration.
pub(super) fn refuse_in(table: &mut Value) {
    let refusal = json!({"match": {"safe_regex": {"regex": HIDDEN_DOT_SEGMENT}}, "direct_response": {"status": 400}});
    let hosts = table.get_mut("virtual_hosts").and_then(Value::as_array_mut).into_iter().flatten();
    for host in hosts.filter_map(Value::as_object_mut).filter(|host| host.contains_key("routes")) {
        list(host, "routes").insert(0, refusal.clone());
    }
}

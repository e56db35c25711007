//! Plugins that other installers, such as Istio's, append to our network configuration.

use serde_json::{Value, json};

/// The plugins in `there` that are in neither our configuration nor the one that we wrote before.
pub(super) fn added_by_others(there: &Value, ours: &Value, before: Option<&Value>) -> Vec<Value> {
    // Earlier versions kept no copy. This is what their chart could have written.
    let unknown = json!({"plugins": [{"type": "causeway-cni"}, {"type": "portmap"}]});
    let is_ours = |plugin: &Value| {
        let mut known = plugins(ours).chain(plugins(before.unwrap_or(&unknown)));
        known.any(|own| own["type"] == plugin["type"] && own["name"] == plugin["name"])
    };
    plugins(there).filter(|plugin| !is_ours(plugin)).cloned().collect()
}

fn plugins(list: &Value) -> impl Iterator<Item = &Value> {
    list["plugins"].as_array().into_iter().flatten()
}

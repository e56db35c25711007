//! The options that the agent's container has beside those of the ConfigMap, by `extraEnv` and `extraArgs`.

use serde_json::Value;

/// Of two options with one name, the later wins.
pub(super) fn options(daemon_set: &Value) -> Vec<(String, String)> {
    let containers = items(&daemon_set["spec"]["template"]["spec"]["containers"]);
    let Some(agent) = containers.iter().find(|container| container["name"] == "agent") else { return Vec::new() };
    let mut options = Vec::new();
    for variable in items(&agent["env"]) {
        let name = variable["name"].as_str().and_then(option_of_variable);
        options.extend(name.zip(variable["value"].as_str().map(str::to_owned)));
    }
    let mut words = items(&agent["args"]).iter().filter_map(Value::as_str).peekable();
    while let Some(word) = words.next() {
        let Some(option) = word.strip_prefix("--") else { continue };
        let mut separate_value = || words.next_if(|next| !next.starts_with("--")).unwrap_or("true");
        let (name, value) = option.split_once('=').unwrap_or_else(|| (option, separate_value()));
        options.push((name.to_owned(), value.to_owned()));
    }
    options
}

pub(crate) fn option_of_variable(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("CAUSEWAY_").or_else(|| variable.strip_prefix("CILIUM_"))?;
    Some(name.to_lowercase().replace('_', "-"))
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_come_before_arguments() {
        let agent = json!({
            "name": "agent",
            "args": ["--enable-wireguard", "--mtu", "1400", "--devices=eth0"],
            "env": [{"name": "CILIUM_MTU", "value": "1300"}, {"name": "HOME", "value": "/"}],
        });
        let found = options(&json!({"spec": {"template": {"spec": {"containers": [agent]}}}}));
        let found: Vec<_> = found.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(found, ["mtu=1300", "enable-wireguard=true", "mtu=1400", "devices=eth0"]);
    }
}

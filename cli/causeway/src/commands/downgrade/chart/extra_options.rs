//! Options that reach the processes by `extraConfig`, `extraArgs` and `extraEnv`. An older release does not start with one that it lacks.

use model::Defaults;
use serde_json::Value;

use crate::commands::defaults::container::option_of_variable;
use crate::commands::downgrade::losses::Loss;
use crate::commands::downgrade::options_file::is_taken;

const LISTS: [&str; 4] = [
    "/extraArgs",
    "/operator/extraArgs",
    "/clustermesh/apiserver/extraArgs",
    "/clustermesh/apiserver/kvstoremesh/extraArgs",
];

const VARIABLES: [&str; 3] = ["/extraEnv", "/operator/extraEnv", "/clustermesh/apiserver/extraEnv"];

/// Returns what is lost.
pub(super) fn remove_refused(values: &mut Value, target: Defaults) -> Option<Loss> {
    let mut removed = Vec::new();
    let mut is_kept = |name: &str, value: &str| {
        let is_kept = is_taken(target, name, value);
        removed.extend((!is_kept).then(|| name.to_owned()));
        is_kept
    };
    if let Some(options) = values.get_mut("extraConfig").and_then(Value::as_object_mut) {
        options.retain(|name, value| is_kept(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned)));
    }
    for list in LISTS {
        let Some(words) = values.pointer_mut(list).and_then(Value::as_array_mut) else { continue };
        // A word that is no option is the value of the one before it.
        let mut is_option_kept = true;
        words.retain(|word| {
            if let Some(option) = word.as_str().and_then(|word| word.strip_prefix("--")) {
                let (name, value) = option.split_once('=').unwrap_or((option, ""));
                is_option_kept = is_kept(name, value);
            }
            is_option_kept
        });
    }
    for list in VARIABLES {
        let Some(variables) = values.pointer_mut(list).and_then(Value::as_array_mut) else { continue };
        variables.retain(|variable| {
            let value = variable["value"].as_str().unwrap_or_default();
            // Not every variable with the prefix is an option.
            let option = variable["name"].as_str().and_then(option_of_variable);
            option.filter(|name| is_taken(Defaults::V0_3, name, value)).is_none_or(|name| is_kept(&name, value))
        });
    }
    let names = Some(removed.join(", ")).filter(|names| !names.is_empty())?;
    Some(Loss::of_security(format!(
        "extraConfig, extraArgs and extraEnv lose these options, so what they restrict or protect is open: {names}"
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_options_that_the_release_lacks_go() {
        let mut values = json!({
            "extraConfig": {"mtu": 1400, "enable-wireguard": true},
            "extraArgs": ["--nodeport-addresses", "10.9.0.0/24", "--mtu", "1400", "--enable-hubble=true"],
            "extraEnv": [{"name": "CILIUM_ENABLE_IPSEC", "value": "true"}, {"name": "CILIUM_NOTE", "value": "x"}],
        });
        assert_eq!(remove_refused(&mut values, Defaults::V0_3), None);
        let loss = remove_refused(&mut values, Defaults::V0_2).unwrap().text;
        assert!(loss.ends_with("enable-wireguard, nodeport-addresses, enable-hubble, enable-ipsec"), "{loss}");
        let variables = json!([{"name": "CILIUM_NOTE", "value": "x"}]);
        assert_eq!(
            values,
            json!({"extraConfig": {"mtu": 1400}, "extraArgs": ["--mtu", "1400"], "extraEnv": variables})
        );
    }
}

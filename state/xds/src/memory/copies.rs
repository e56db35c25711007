//! What Envoy copies for each part that refers to another one.

use serde_json::Value;

use super::{PER_BYTE_OF_JSON, PER_INSTRUCTION, items};

/// Each value of a copy, beyond its text.
const VALUE: usize = 128;
/// Envoy loads these once, or [`super::memory_of_tls`] counts them.
const SOURCES: [&str; 5] = ["local_jwks", "trusted_ca", "crl", "certificate_chain", "private_key"];
/// The kinds of requirements that look for tokens.
const VERIFIERS: [&str; 4] = ["provider_name", "provider_and_audiences", "allow_missing", "allow_missing_or_failed"];

/// In bytes.
pub(super) fn one_copy(value: &Value) -> usize {
    match value {
        Value::String(text) => VALUE + text.len() * PER_BYTE_OF_JSON,
        Value::Array(entries) => entries.iter().map(one_copy).sum(),
        Value::Object(fields) => {
            let pattern = value["regex"].as_str().and_then(|text| text.parse::<model::HttpPattern>().ok());
            let copied = fields.iter().filter(|(name, _)| !SOURCES.contains(&name.as_str()));
            VALUE
                + pattern.map_or(0, |it| it.size() * PER_INSTRUCTION)
                + copied.map(|(_, it)| one_copy(it)).sum::<usize>()
        }
        _ => VALUE,
    }
}

/// Of any message. Each verifier of JWTs may copy all providers, and each rule builds the requirement that it names anew.
pub(super) fn of_verifiers(filter: &Value) -> usize {
    if !filter["providers"].is_object() {
        return 0;
    }
    let providers = one_copy(&filter["providers"]);
    let built = |requirement: &Value| count_verifiers(requirement).saturating_mul(providers) + one_copy(requirement);
    let named = &filter["requirement_map"];
    let largest = named.as_object().into_iter().flat_map(|all| all.values()).map(built).max().unwrap_or_default();
    let of_rule = |rule: &Value| if rule["requirement_name"].is_null() { built(&rule["requires"]) } else { largest };
    items(&filter["rules"]).map(of_rule).fold(built(named), usize::saturating_add)
}

fn count_verifiers(value: &Value) -> usize {
    let of_field =
        |(name, inner): (&String, &Value)| usize::from(VERIFIERS.contains(&name.as_str())) + count_verifiers(inner);
    let fields = value.as_object().into_iter().flatten().map(of_field);
    fields.chain(items(value).map(count_verifiers)).sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{memory_of_parts, memory_of_tls};

    /// Envoy grew by 216 MiB for the two copies of such a filter.
    #[test]
    fn each_requirement_pays_for_the_providers() {
        let provider = json!({"from_params": Vec::from_iter((0..1000).map(|at| format!("p{at}")))});
        let requirement = json!({"provider_name": "p"});
        for rule in [json!({"requires": requirement}), json!({"requirement_name": "r"})] {
            let filter =
                json!({"providers": {"p": provider}, "requirement_map": {"r": requirement}, "rules": vec![rule; 1000]});
            assert!((108..200).contains(&(memory_of_parts(&filter) >> 20)));
        }
    }

    /// Envoy grew by 530 MiB for the two copies of 300 such clusters.
    #[test]
    fn each_context_pays_for_the_names_of_its_secret() {
        let name = |at| json!({"san_type": "DNS", "matcher": {"safe_regex": {"regex": format!("a{at}[^/]{{1,255}}")}}});
        let secret =
            json!({"validation_context": {"match_typed_subject_alt_names": Vec::from_iter((0..50).map(name))}});
        let context = json!({"common_tls_context": {"validation_context_sds_secret_config": {"name": "s"}}});
        let mebibytes = (300 * memory_of_tls(&context, &|_| Some(&secret))) >> 20;
        assert!((240..400).contains(&mebibytes), "{mebibytes}");
    }
}

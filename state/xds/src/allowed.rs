//! The fields that a namespace may use, and their bounds. A field that a later Envoy adds stays closed until it is listed.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;

use crate::{Fields, Invalid, demands, formats, walk};

/// Each mutation sees what the last has written, so one that reads a header twice doubles it.
const MAX_READS_IN_MUTATIONS: usize = 8;
/// Envoy repeats names in each of their statistics.
const MAX_NAME: usize = 256;

#[derive(Debug, Clone, Copy)]
enum Bound {
    None,
    AtMost(f64),
    SecondsAtLeast(f64),
}

/// By message and field.
static ALLOWED: LazyLock<BTreeMap<(&str, &str), Bound>> = LazyLock::new(|| {
    let mut allowed = BTreeMap::new();
    for line in include_str!("allowed_fields.txt").lines().filter(|line| !line.starts_with('#')) {
        let Some((message, fields)) = line.split_once(' ') else { continue };
        allowed.extend(fields.split(' ').map(entry).map(|(field, bound)| ((message, field), bound)));
    }
    allowed
});

fn entry(word: &str) -> (&str, Bound) {
    let number = |text: &str| text.parse().expect("a test reads the list");
    match (word.split_once("<="), word.split_once(">=")) {
        (Some((field, most)), _) => (field, Bound::AtMost(number(most))),
        (_, Some((field, least))) => (field, Bound::SecondsAtLeast(number(least))),
        _ => (word, Bound::None),
    }
}

/// Takes resources that have passed [`check`](crate::check).
///
/// # Errors
/// The first field that is not allowed in a namespace. Its path begins with the index of the resource.
pub fn check_allowed(resources: &[Value]) -> Result<(), Invalid> {
    let mut commands = 0;
    for (index, resource) in resources.iter().enumerate() {
        // A walk that fails leaves its value damaged, and older defaults serve it all the same.
        walk(&mut resource.clone(), &mut |message, package, fields| {
            check_fields(message, fields)?;
            check_texts(message, fields)?;
            if message == "Mutations" {
                commands += fields.values().map(count_commands_that_read).sum::<usize>();
            }
            if commands > MAX_READS_IN_MUTATIONS {
                return Err(format!(
                    "the mutations of an object may read headers {MAX_READS_IN_MUTATIONS} times: use request_headers_to_add"
                ));
            }
            demands::check(message, package, fields)
        })
        .map_err(|invalid| invalid.within(&format!("[{index}]")))?;
    }
    Ok(())
}

fn check_texts(message: &str, fields: &Fields) -> Result<(), String> {
    let is_long = |field: &&str| fields.get(*field).and_then(Value::as_str).is_some_and(|text| text.len() > MAX_NAME);
    if let Some(field) = ["name", "stat_prefix"].into_iter().find(is_long) {
        return Err(format!("{field} may have at most {MAX_NAME} letters"));
    }
    formats::check(message, fields)
}

/// Any command with an argument counts.
fn count_commands_that_read(value: &Value) -> usize {
    let parts = formats::texts_in(value).into_iter().flat_map(|text| text.split('%').skip(1));
    parts.filter(|part| part.contains('(')).count()
}

fn check_fields(message: &str, fields: &Fields) -> Result<(), String> {
    for (field, value) in fields.iter().filter(|(field, _)| *field != "@type") {
        let rule = match ALLOWED.get(&(message, field.as_str())) {
            None => "is allowed only".to_owned(),
            Some(Bound::AtMost(most)) if number(value).is_none_or(|given| given > *most) => {
                format!("may be at most {most}, except")
            }
            Some(Bound::SecondsAtLeast(least)) if number(value).is_none_or(|given| given < *least) => {
                format!("must be at least {least}s, except")
            }
            Some(_) => continue,
        };
        return Err(format!("{field} {rule} in a CiliumClusterwideEnvoyConfig"));
    }
    Ok(())
}

/// Protobuf's JSON also has numbers as text, and durations as seconds with `s`.
pub(crate) fn number(value: &Value) -> Option<f64> {
    let number = value.as_f64().or_else(|| value.as_str()?.trim_end_matches('s').parse().ok());
    number.filter(|number| number.is_finite())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Kind;

    #[test]
    fn each_listed_field_is_one_of_envoys() {
        for (message, field) in ALLOWED.keys() {
            let mut named =
                crate::kind::all_messages().filter(|it| it.full_name() == format!("{}.{message}", it.package_name()));
            assert!(named.any(|it| it.get_field_by_name(field).is_some()), "{message} {field}");
        }
    }

    #[test]
    fn a_field_must_be_listed_and_within_its_bounds() {
        for (field, value, refusal) in [
            ("ring_hash_lb_config", json!({"minimum_ring_size": 65_536}), ""),
            ("ring_hash_lb_config", json!({"minimum_ring_size": "8388608"}), "minimum_ring_size may be at most 65536"),
            ("outlier_detection", json!({"interval": "0.001s"}), "interval must be at least 1s"),
            ("preconnect_policy", json!({}), "preconnect_policy is allowed only in a CiliumClusterwideEnvoyConfig"),
        ] {
            let checked = check_allowed(&[json!({"@type": Kind::Cluster.url(), "name": "a", field: value})]);
            let rule = checked.err().map(|invalid| invalid.rule).unwrap_or_default();
            assert!(rule.starts_with(refusal) && rule.is_empty() == refusal.is_empty(), "{field}: {rule}");
        }
    }

    /// With 27 of them, one request took 657 MiB.
    #[test]
    fn mutations_cannot_double_a_header_again_and_again() {
        let check = |count| {
            let doubling = json!({"append": {"header": {"key": "x", "value": "%REQ(x)%%REQ(x)%"}}});
            let fields = json!({"mutations": {"request_mutations": vec![doubling; count]}});
            check_allowed(&[crate::typed("extensions.filters.http.header_mutation.v3.HeaderMutation", fields)])
        };
        assert!(check(4).is_ok() && check(5).is_err_and(|invalid| invalid.rule.contains("may read headers 8 times")));
    }

    #[test]
    fn long_names_and_commands_about_the_node_are_refused() {
        let refusal = |name: &str, value: &str| {
            let headers = json!([{"header": {"key": "x", "value": value}}]);
            let table = json!({"@type": Kind::Routes.url(), "name": name, "request_headers_to_add": headers});
            check_allowed(&[table]).err().map(|invalid| invalid.rule).unwrap_or_default()
        };
        assert_eq!(refusal("a", "%REQ(y)%"), "");
        assert!(refusal(&"a".repeat(257), "").contains("256 letters"));
        for (format, command) in [
            ("%CEL(xds.node.id)%", "%CEL%"),
            ("%HOSTNAME%", "%HOSTNAME%"),
            (r#"%COALESCE({"operators":["HOSTNAME"]})%"#, "%COALESCE%"),
            (r#"%DYNAMIC_METADATA(["a)", "5%%HOSTNAME%%REQ(b"])%"#, "older spellings"),
            ("%OF_A_LATER_ENVOY%", "%OF_A_LATER_ENVOY%"),
        ] {
            assert!(refusal("a", format).contains(command), "{format}");
        }
    }
}

//! Finds unknown fields, and suggests the most similar known one.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::Value;

use crate::Remark;

const UNKNOWN: &str = "Kubernetes knows no such field, and it has no effect";

/// No known name is nearly as long.
const MAX_LETTERS: usize = 128;

/// Finds fields that a type does not have, each with a suggestion. Fields with `null` are ignored.
pub(crate) fn unknown<T: for<'de> Deserialize<'de>>(value: &Value, path: &str) -> Vec<Remark> {
    let known = fields_of::<T>();
    let fields = value.as_object().into_iter().flatten();
    let is_unknown = |(key, value): &(&String, &Value)| !known.contains(&key.as_str()) && !value.is_null();
    let remark = |(key, _): (&String, &Value)| {
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        let rule = match most_similar(key, known) {
            Some(meant) => format!("{UNKNOWN}: is {meant} meant?"),
            None => UNKNOWN.to_owned(),
        };
        Remark { path, rule, degrades: true }
    };
    if known.is_empty() { Vec::new() } else { fields.filter(is_unknown).map(remark).collect() }
}

/// Whether the remark is one of [`unknown`].
pub(crate) fn is_about_unknown_field(remark: &Remark) -> bool {
    remark.rule.starts_with(UNKNOWN)
}

/// The most similar name, if one is similar enough.
pub(crate) fn most_similar<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let (word, allowed) = (word.to_lowercase(), 1 + word.len() / 5);
    // The distance takes time and memory for each pair of letters, and is at least the difference of the lengths.
    let letters = word.chars().take(MAX_LETTERS).count();
    let near = known.iter().filter(|known| letters < MAX_LETTERS && known.len().abs_diff(letters) <= allowed);
    let distances = near.map(|known| (strsim::damerau_levenshtein(&word, &known.to_lowercase()), *known));
    distances.min_by_key(|(distance, _)| *distance).filter(|(distance, _)| *distance <= allowed).map(|(_, known)| known)
}

/// The field names of a type, from its `Deserialize` implementation.
fn fields_of<T: for<'de> Deserialize<'de>>() -> &'static [&'static str] {
    T::deserialize(FieldCollector).err().map_or(&[], |fields| fields.0)
}

/// A deserializer without input that records the field names of a struct.
struct FieldCollector;

#[derive(Debug)]
struct Fields(&'static [&'static str]);

impl std::error::Error for Fields {}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(", "))
    }
}

impl Error for Fields {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self(&[])
    }
}

impl<'de> Deserializer<'de> for FieldCollector {
    type Error = Fields;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Fields> {
        Err(Fields(&[]))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Fields> {
        Err(Fields(fields))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq
        tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ServicePort;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_misspelt_field_is_named_with_the_one_that_was_meant() {
        let found = unknown::<ServicePort>(
            &json!({"port": 80, "targetport": 8080, "colour": "red", "name": null}),
            "spec.ports[0]",
        );
        let texts: Vec<_> = found.iter().map(|remark| format!("{}: {}", remark.path, remark.rule)).collect();
        assert_eq!(texts.len(), 2, "{texts:?}");
        assert!(texts[0].starts_with("spec.ports[0].colour") && !texts[0].contains("meant"), "{texts:?}");
        assert!(
            texts[1].starts_with("spec.ports[0].targetport") && texts[1].ends_with("is targetPort meant?"),
            "{texts:?}"
        );
    }

    #[test]
    fn far_words_are_not_meant() {
        assert_eq!(most_similar("label", &["labels", "name"]), Some("labels"));
        assert_eq!(most_similar("fromEndpoint", &["fromEndpoints", "fromEntities"]), Some("fromEndpoints"));
        assert_eq!(most_similar("data", &["spec", "kind"]), None);
    }
}

//! Parses JSON text with one or more values, as `kubectl` accepts it.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use crate::yaml::{self, YamlError};

/// The content of a text.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Values<'a> {
    /// Each value with the line in which it begins, from 1, and its text.
    pub(crate) values: Vec<(u32, Value, &'a str)>,
    /// Why the rest cannot be parsed.
    pub(crate) broken: Option<YamlError>,
}

/// Whether a text is probably JSON, by its first character. In YAML `{` starts a mapping, too.
pub(crate) fn looks_like_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// Parses the text. It begins in line `first` of its file.
pub(crate) fn values(text: &str, first: u32) -> Values<'_> {
    // Offsets are asked for in their order, so each line is counted once.
    let (mut counted, mut line) = (0, first);
    let mut line_at = |offset| {
        line += breaks(&text[counted..offset]);
        counted = offset;
        line
    };
    let mut found = Values::default();
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<Unique>();
    loop {
        let rest = &text[stream.byte_offset()..];
        let begin = stream.byte_offset() + rest.len() - rest.trim_start().len();
        match stream.next() {
            None => return found,
            Some(Ok(Unique(value))) => found.values.push((line_at(begin), value, &text[begin..stream.byte_offset()])),
            Some(Err(error)) => {
                // An extra brace ends the object before it too early, so that object is incomplete.
                let half = (!text[begin..].starts_with('{')).then(|| found.values.pop()).flatten();
                let why = match half {
                    Some((line, _, object)) => {
                        let last = line + breaks(object);
                        format!(
                            "text follows the object that begins in line {line} and ends in line {last}: is there a brace too many?"
                        )
                    }
                    None => sentence(&error.to_string()),
                };
                let line = match u32::try_from(error.line()) {
                    Ok(line @ 1..) => first + line - 1,
                    _ => line_at(begin),
                };
                found.broken = Some(YamlError { line, why });
                return found;
            }
        }
    }
}

/// The message without its position, which is reported separately.
fn sentence(error: &str) -> String {
    let what = error.split_once(" at line ").map_or(error, |(what, _)| what);
    if what.contains(": ") { what.to_owned() } else { format!("not JSON: {what}") }
}

fn breaks(text: &str) -> u32 {
    let breaks = text.bytes().filter(|byte| *byte == b'\n').count();
    u32::try_from(breaks).unwrap_or(u32::MAX)
}

/// A value without duplicate keys. `serde_json` would silently keep only one of them.
struct Unique(Value);

struct UniqueVisitor;

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(UniqueVisitor).map(Self)
    }
}

impl<'de> Visitor<'de> for UniqueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(yaml::whole(value).unwrap_or_else(|| value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(Unique(item)) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            if map.contains_key(&key) {
                return Err(A::Error::custom(format!("{key} stands twice here: put both under one {key}")));
            }
            let Unique(value) = entries.next_value()?;
            map.insert(key, value);
        }
        Ok(Value::Object(map))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn several_objects_may_follow_one_another() {
        let found = values("{\"a\": 1}\n\n{\"b\": [true, null, 1.5, 80.0, \"x\"]} ", 1);
        let read: Vec<_> = found.values.into_iter().map(|(line, value, _)| (line, value)).collect();
        assert_eq!(read, [(1, json!({"a": 1})), (3, json!({"b": [true, null, 1.5, 80, "x"]}))]);
        assert_eq!(found.broken, None);
        assert_eq!(values(" \n", 1), Values::default());
    }

    #[test]
    fn half_an_object_is_none() {
        fn check(text: &str, whole: usize, line: u32, part: &str) {
            let found = values(text, 1);
            let broken = found.broken.expect("it is refused");
            assert!(broken.why.contains(part) && broken.line == line, "{text}: {broken:?}");
            assert_eq!(found.values.len(), whole, "{text}");
        }
        check("{\"a\": 1}\n{\"b\": {\n}},\n \"c\": 1}", 1, 3, "the object that begins in line 2 and ends in line 3");
        check("{\"a\": 1}\n{\"b\": }", 1, 2, "not JSON: expected value");
        check("{\"a\": 1,\n\"a\": 2}", 0, 2, "a stands twice here");
        check("{\"a\": 1} x", 0, 1, "text follows the object");
    }
}

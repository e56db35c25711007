//! Converts JSON to protobuf while reading it, without an intermediate tree.
//!
//! Source: protobuf's JSON mapping (protobuf.dev/programming-guides/json), as Go's `protojson` reads it: field names as
//! declared or in camel case, numbers also as strings, enums by name or number, bytes in any base64 variant. Unknown
//! fields are skipped.

mod value;

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};

use super::schema::Message;
use value::Value;

/// Reads consecutive messages of this type; only the first unless `many`.
///
/// # Errors
/// When the JSON is invalid, with line and column.
pub(super) fn messages(message: &Message, text: &[u8], many: bool) -> Result<Vec<Vec<u8>>, serde_json::Error> {
    let mut reader = serde_json::Deserializer::from_slice(text);
    let mut read = Vec::new();
    while reader.end().is_err() && (many || read.is_empty()) {
        let mut into = Vec::new();
        Object { message, into: &mut into }.deserialize(&mut reader)?;
        read.push(into);
    }
    if read.is_empty() && !many {
        // As in etcd, an empty body means an empty object.
        read.push(Vec::new());
    }
    Ok(read)
}

struct Object<'a> {
    message: &'a Message,
    into: &'a mut Vec<u8>,
}

// === impl Object ===

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            match self.message.fields.iter().find(|field| field.name == key || field.json_name == key) {
                Some(field) => map.next_value_seed(Value { field, into: self.into, is_item: false })?,
                None => {
                    map.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

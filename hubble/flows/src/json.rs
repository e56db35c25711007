//! Messages as JSON, byte for byte as Hubble writes them: protobuf's mapping, with the names and the order of `proto/`.

use prost_reflect::{DeserializeOptions, DynamicMessage, FieldDescriptor, Kind, ReflectMessage, Value};
use serde::de::Error as _;
use serde::ser::{Serialize, SerializeMap, Serializer};

use crate::pb::Described;

/// What to do with a field that we do not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unknown {
    /// For what people write: a misspelt field of a filter would let everything pass.
    Refuse,
    /// For what programs write, which may be of a later version.
    Skip,
}

struct Fields<'a>(&'a DynamicMessage);

struct Field<'a>(&'a FieldDescriptor, &'a Value);

/// The message on one line, without a line break.
pub fn line<M: Described>(message: &M) -> String {
    escaped(serde_json::to_string(&Fields(&dynamic(message))))
}

/// A list of messages on many lines.
pub fn list<M: Described>(messages: &[M]) -> String {
    let messages: Vec<_> = messages.iter().map(dynamic).collect();
    escaped(serde_json::to_string_pretty(&messages.iter().map(Fields).collect::<Vec<_>>()))
}

/// Reads a message from JSON text or from a parsed value. Fields may also have their names in camel case.
///
/// # Errors
/// The deserializer's, which names the field.
pub fn read<'de, M: Described, D: serde::Deserializer<'de>>(from: D, unknown: Unknown) -> Result<M, D::Error> {
    let options = DeserializeOptions::new().deny_unknown_fields(unknown == Unknown::Refuse);
    DynamicMessage::deserialize_with_options(M::descriptor(), from, &options)?.transcode_to().map_err(D::Error::custom)
}

/// Reads messages that follow each other, as in `{"verdict":["DROPPED"]} {"protocol":["dns"]}`. Commas between them, and
/// brackets around them, are allowed too.
///
/// # Errors
/// If the text is no JSON, or has an unknown field.
pub fn read_many<M: Described>(text: &str) -> Result<Vec<M>, serde_json::Error> {
    let (mut messages, mut rest) = (Vec::new(), text);
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
        let mut values = serde_json::Deserializer::from_str(rest).into_iter();
        let items = match values.next().transpose()? {
            None => return Ok(messages),
            Some(serde_json::Value::Array(items)) => items,
            Some(item) => vec![item],
        };
        for item in items {
            messages.push(read(item, Unknown::Refuse)?);
        }
        rest = &rest[values.byte_offset()..];
    }
}

fn dynamic<M: Described>(message: &M) -> DynamicMessage {
    DynamicMessage::decode(M::descriptor(), &message.encode_to_vec()[..])
        .expect("the type was made of this description")
}

/// Go escapes what is special in HTML. Characters that control a terminal are escaped too. All occur only within strings.
fn escaped(json: serde_json::Result<String>) -> String {
    let json = json.expect("every value can be written");
    let is_special = |c: char| matches!(c, '<' | '>' | '&') || (c != '\n' && runtime::is_unprintable(c));
    if !json.contains(is_special) {
        return json;
    }
    json.chars().map(|c| if is_special(c) { format!("\\u{:04x}", u32::from(c)) } else { c.into() }).collect()
}

impl Serialize for Fields<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let descriptor = self.0.descriptor();
        if descriptor.package_name() == "google.protobuf" {
            // Only a time can be invalid, and then says so itself.
            return serde_json::to_value(self.0).unwrap_or_default().serialize(serializer);
        }
        let mut present: Vec<_> = self.0.fields().collect();
        present.sort_by_key(|(field, _)| field.path().last().copied());
        let mut map = serializer.serialize_map(None)?;
        for (field, value) in &present {
            map.serialize_entry(field.name(), &Field(field, value))?;
        }
        map.end()
    }
}

impl Serialize for Field<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.1 {
            Value::Message(message) => Fields(message).serialize(serializer),
            Value::List(items) => serializer.collect_seq(items.iter().map(|item| Field(self.0, item))),
            Value::EnumNumber(number) => match self.0.kind() {
                Kind::Enum(kind) if let Some(value) = kind.get_value(*number) => serializer.serialize_str(value.name()),
                _ => serializer.serialize_i32(*number),
            },
            Value::String(text) => serializer.serialize_str(text),
            Value::Bool(value) => serializer.serialize_bool(*value),
            Value::I32(number) => serializer.serialize_i32(*number),
            Value::U32(number) => serializer.serialize_u32(*number),
            // JavaScript's numbers have only 53 bits.
            Value::I64(number) => serializer.collect_str(number),
            Value::U64(number) => serializer.collect_str(number),
            Value::F64(number) if number.fract() == 0.0 => serializer.serialize_i64(*number as i64),
            Value::F64(number) => serializer.serialize_f64(*number),
            // No described message has such a field.
            Value::F32(_) | Value::Bytes(_) | Value::Map(_) => serializer.serialize_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::{ExportEvent, FlowFilter};

    fn event(text: &str) -> ExportEvent {
        read(&mut serde_json::Deserializer::from_str(text), Unknown::Skip).unwrap()
    }

    #[test]
    fn a_line_is_written_as_it_was_read() {
        let text = concat!(
            r#"{"flow":{"time":"2026-01-02T03:04:05.120Z","uuid":"u","verdict":"DROPPED","#,
            r#""IP":{"source":"10.0.0.1","source_xlated":"192.0.2.1","destination":"10.0.0.2","ipVersion":"IPv4"},"#,
            r#""l4":{"ICMPv4":{}},"source":{"ID":7,"identity":300,"cluster_name":"east","namespace":"shop","#,
            r#""labels":["k8s:app=web"],"pod_name":"web-0","workloads":[{"name":"web","kind":"StatefulSet"}]},"#,
            r#""drop_reason_desc":206,"is_reply":false,"socket_cookie":"9","Summary":"a\u003cb\u001b\u009b"},"#,
            r#""node_name":"east/one","time":"2026-01-02T03:04:05Z"}"#
        );
        assert_eq!(line(&event(text)), text);
    }

    #[test]
    fn fields_of_later_versions_are_skipped_but_not_in_filters() {
        assert_eq!(line(&event(r#"{"nodeName":"one","later":[1]}"#)), r#"{"node_name":"one"}"#);
        let error = read_many::<FlowFilter>(r#"{"verdikt":["DROPPED"]}"#).unwrap_err();
        assert!(error.to_string().contains("verdikt"), "{error}");
    }

    #[test]
    fn filters_follow_each_other_in_any_notation() {
        let (one, two) = (r#"{"verdict":["DROPPED"]}"#, r#"{"sourcePod":["a/"]}"#);
        for text in
            [format!("{one}{two}"), format!(" {one}\n{two}\n"), format!("{one},{two}"), format!("[{one},{two}]")]
        {
            let lines: Vec<_> = read_many::<FlowFilter>(&text).unwrap().iter().map(line).collect();
            assert_eq!(lines, [one, r#"{"source_pod":["a/"]}"#], "{text}");
        }
    }
}

//! Field masks: which fields of a flow a reader wants. They work on encoded flows, so nothing is copied twice.

use std::collections::BTreeMap;

use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field};
use prost_reflect::Kind;

use crate::pb::{Described, Flow};

/// The wanted fields by number, each with the wanted fields within it. An empty mask keeps everything.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Mask(BTreeMap<u32, Mask>);

#[derive(Debug, thiserror::Error)]
#[error("the field mask has {path:?}, but {within} has no field {name:?}; it has: {known}")]
pub struct InvalidMask {
    path: String,
    within: String,
    name: String,
    known: String,
}

impl Mask {
    /// The mask of paths such as `source.namespace`.
    ///
    /// # Errors
    /// If a flow has no such field.
    pub fn new(paths: &[impl AsRef<str>]) -> Result<Self, InvalidMask> {
        let mut paths: Vec<_> = paths.iter().map(|path| numbers(path.as_ref())).collect::<Result<_, _>>()?;
        // A whole field comes last, and replaces its parts.
        paths.sort_by(|one, other| other.cmp(one));
        let mut mask = Self::default();
        for path in paths {
            path.into_iter().fold(&mut mask, |mask, number| mask.0.entry(number).or_default()).0.clear();
        }
        Ok(mask)
    }

    pub fn keeps_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Encodes the wanted fields of a flow.
    pub fn encode(&self, flow: &Flow) -> Vec<u8> {
        let whole = flow.encode_to_vec();
        if self.keeps_all() {
            return whole;
        }
        let mut kept = Vec::with_capacity(whole.len());
        self.copy(&whole, &mut kept).expect("we have just encoded it");
        kept
    }

    /// The flow with only the wanted fields.
    pub fn apply(&self, flow: Flow) -> Flow {
        if self.keeps_all() { flow } else { Flow::decode(&self.encode(&flow)[..]).expect("it has only whole fields") }
    }

    fn copy(&self, mut message: &[u8], to: &mut Vec<u8>) -> Result<(), prost::DecodeError> {
        while !message.is_empty() {
            let start = message;
            let (number, wire_type) = decode_key(&mut message)?;
            let mut value = message;
            skip_field(wire_type, number, &mut message, DecodeContext::default())?;
            match self.0.get(&number) {
                None => {}
                Some(inner) if inner.keeps_all() => to.extend_from_slice(&start[..start.len() - message.len()]),
                Some(inner) => {
                    let (len, mut kept) = (decode_varint(&mut value)? as usize, Vec::new());
                    inner.copy(&value[..len], &mut kept)?;
                    encode_key(number, WireType::LengthDelimited, to);
                    encode_varint(kept.len() as u64, to);
                    to.append(&mut kept);
                }
            }
        }
        Ok(())
    }
}

fn numbers(path: &str) -> Result<Vec<u32>, InvalidMask> {
    let (mut message, mut within) = (Some(Flow::descriptor()), "a flow");
    let mut numbers = Vec::new();
    for name in path.split('.') {
        let Some(field) = message.as_ref().and_then(|message| message.get_field_by_name(name)) else {
            let known: Vec<_> = message.iter().flat_map(|it| it.fields()).map(|it| it.name().to_owned()).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(InvalidMask { path: path.to_owned(), within: within.to_owned(), name: name.to_owned(), known });
        };
        numbers.push(field.number());
        within = name;
        message = if let Kind::Message(inner) = field.kind() { Some(inner) } else { None };
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{self, Unknown};

    fn masked(paths: &[&str]) -> String {
        let text = r#"{"verdict":"DROPPED","l4":{"UDP":{"source_port":1,"destination_port":53}},
            "source":{"identity":300,"labels":["a","b"],"pod_name":"web"}}"#;
        let flow: Flow = json::read(&mut serde_json::Deserializer::from_str(text), Unknown::Refuse).unwrap();
        Mask::new(paths).map_or_else(|error| error.to_string(), |mask| json::line(&mask.apply(flow)))
    }

    #[test]
    fn only_wanted_fields_stay() {
        assert_eq!(masked(&["verdict", "source.labels"]), r#"{"verdict":"DROPPED","source":{"labels":["a","b"]}}"#);
        assert_eq!(masked(&["l4.TCP.source_port", "l4.UDP.source_port"]), r#"{"l4":{"UDP":{"source_port":1}}}"#);
        assert_eq!(masked(&["source", "source.labels"]), masked(&["source"]));
        assert_eq!(masked(&["source.labels", "source"]), masked(&["source"]));
        assert_eq!(masked(&[]), masked(&["verdict", "l4", "source"]));
    }

    #[test]
    fn an_unknown_field_is_refused_with_those_that_exist() {
        let known = "ID, identity, namespace, labels, pod_name, workloads, cluster_name";
        let expected = format!(r#"the field mask has "source.pod", but source has no field "pod"; it has: {known}"#);
        assert_eq!(masked(&["source.pod"]), expected);
        assert!(masked(&["verdict.name"]).ends_with("it has: none"));
    }
}

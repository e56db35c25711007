//! Converts protobuf to JSON as `protojson` does for etcd: field names as declared, 64-bit numbers as strings, bytes in
//! base64, unset fields omitted.

use std::fmt::Write;

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::encoding::{WireType, decode_key, decode_varint};

use super::schema::{Field, Kind, Message, SCHEMA};

enum Part<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// `None` if the bytes are not such a message, which would be a bug: we encoded them.
pub(super) fn write(message: &Message, wire: &[u8], into: &mut String) -> Option<()> {
    let parts = parts(wire)?;
    into.push('{');
    let begins = into.len();
    for field in &message.fields {
        let mut values = parts.iter().filter(|(number, _)| *number == field.number).map(|(_, part)| part);
        if field.is_list {
            let Some(first) = values.next() else { continue };
            name(field, begins, into);
            into.push('[');
            value(field, first, into)?;
            for next in values {
                into.push(',');
                value(field, next, into)?;
            }
            into.push(']');
        } else if let Some(last) = values.next_back()
            && (field.is_explicit || !matches!(last, Part::Number(0) | Part::Bytes([])))
        {
            name(field, begins, into);
            value(field, last, into)?;
        }
    }
    into.push('}');
    Some(())
}

fn name(field: &Field, begins: usize, into: &mut String) {
    if into.len() > begins {
        into.push(',');
    }
    into.push('"');
    into.push_str(&field.name);
    into.push_str("\":");
}

fn value(field: &Field, part: &Part<'_>, into: &mut String) -> Option<()> {
    match (&field.kind, part) {
        (Kind::Bool, Part::Number(number)) => into.push_str(if *number == 0 { "false" } else { "true" }),
        (Kind::I32, Part::Number(number)) => write!(into, "{}", *number as i32).ok()?,
        (Kind::U32, Part::Number(number)) => write!(into, "{}", *number as u32).ok()?,
        (Kind::I64, Part::Number(number)) => write!(into, "\"{}\"", *number as i64).ok()?,
        (Kind::U64, Part::Number(number)) => write!(into, "\"{number}\"").ok()?,
        (Kind::Enum(of), Part::Number(number)) => match SCHEMA.name_of(of, *number as i32) {
            Some(name) => write!(into, "\"{name}\"").ok()?,
            None => write!(into, "{}", *number as i32).ok()?,
        },
        (Kind::Text, Part::Bytes(text)) => into.push_str(&serde_json::to_string(&String::from_utf8_lossy(text)).ok()?),
        (Kind::Bytes, Part::Bytes(bytes)) => {
            into.push('"');
            STANDARD.encode_string(bytes, into);
            into.push('"');
        }
        (Kind::Message(of), Part::Bytes(inner)) => write(SCHEMA.message(of)?, inner, into)?,
        _ => return None,
    }
    Some(())
}

fn parts(mut wire: &[u8]) -> Option<Vec<(u32, Part<'_>)>> {
    let mut parts = Vec::new();
    while !wire.is_empty() {
        let (number, kind) = decode_key(&mut wire).ok()?;
        let first = decode_varint(&mut wire).ok()?;
        let part = match kind {
            WireType::Varint => Part::Number(first),
            WireType::LengthDelimited => {
                let (bytes, rest) = wire.split_at_checked(usize::try_from(first).ok()?)?;
                wire = rest;
                Part::Bytes(bytes)
            }
            // etcd's messages use no other wire types.
            _ => return None,
        };
        parts.push((number, part));
    }
    Some(parts)
}

//! Converts the JSON value of a field.

use std::fmt;

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::Object;
use crate::edge::gateway::schema::{Field, Kind, SCHEMA};

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// The value of a field, or one item of a repeated field.
pub(super) struct Value<'a> {
    pub(super) field: &'a Field,
    pub(super) into: &'a mut Vec<u8>,
    pub(super) is_item: bool,
}

// === impl Value ===

impl Value<'_> {
    fn is_one(&self) -> bool {
        self.is_item || !self.field.is_list
    }

    fn refuse<E: Error>(&self, value: impl fmt::Debug) -> E {
        let kind = match &self.field.kind {
            _ if !self.is_one() => "list".to_owned(),
            Kind::Enum(name) | Kind::Message(name) => name.trim_start_matches('.').to_owned(),
            Kind::I32 => "int32".to_owned(),
            Kind::I64 => "int64".to_owned(),
            Kind::U32 => "uint32".to_owned(),
            Kind::U64 => "uint64".to_owned(),
            Kind::Text => "string".to_owned(),
            other => format!("{other:?}").to_lowercase(),
        };
        E::custom(format_args!("invalid value for {kind} field {}: {value:?}", self.field.name))
    }

    fn put_number(&mut self, number: u64) {
        encode_key(self.field.number, WireType::Varint, self.into);
        encode_varint(number, self.into);
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        encode_key(self.field.number, WireType::LengthDelimited, self.into);
        encode_varint(bytes.len() as u64, self.into);
        self.into.extend_from_slice(bytes);
    }

    /// Writes a number. `shown` is the original value, for error messages.
    fn number<E: Error>(mut self, number: i128, shown: impl fmt::Debug) -> Result<(), E> {
        let wire = match &self.field.kind {
            Kind::I32 | Kind::Enum(_) => i32::try_from(number).ok().map(|number| i64::from(number) as u64),
            Kind::I64 => i64::try_from(number).ok().map(|number| number as u64),
            Kind::U32 => u32::try_from(number).ok().map(u64::from),
            Kind::U64 => u64::try_from(number).ok(),
            _ => None,
        };
        match wire.filter(|_| self.is_one()) {
            Some(wire) => self.put_number(wire),
            None => return Err(self.refuse(shown)),
        }
        Ok(())
    }
}

/// Converts a float to an integer if it has no fraction: `1.0` and `1e3` are valid integers.
fn whole(number: f64) -> Option<i128> {
    (number.fract() == 0.0).then_some(number as i128)
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for {}", self.field.name)
    }

    /// `null` means that the field is not set.
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(mut self, value: bool) -> Result<(), E> {
        if self.field.kind != Kind::Bool || !self.is_one() {
            return Err(self.refuse(value));
        }
        self.put_number(u64::from(value));
        Ok(())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.number(value.into(), value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.number(value.into(), value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        match whole(value) {
            Some(number) => self.number(number, value),
            None => Err(self.refuse(value)),
        }
    }

    fn visit_str<E: Error>(mut self, value: &str) -> Result<(), E> {
        if !self.is_one() {
            return Err(self.refuse(value));
        }
        match &self.field.kind {
            Kind::Text => self.put_bytes(value.as_bytes()),
            Kind::Bytes => match bytes(value) {
                Some(bytes) => self.put_bytes(&bytes),
                None => return Err(self.refuse(value)),
            },
            Kind::Enum(of) => match SCHEMA.number_of(of, value) {
                Some(number) => self.put_number(i64::from(number) as u64),
                None => return Err(self.refuse(value)),
            },
            _ => {
                let number = value.parse().ok().or_else(|| value.parse().ok().and_then(whole));
                return match number {
                    Some(number) => self.number(number, value),
                    None => Err(self.refuse(value)),
                };
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if self.is_one() {
            return Err(self.refuse("a list"));
        }
        while list.next_element_seed(Value { field: self.field, into: self.into, is_item: true })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, map: A) -> Result<(), A::Error> {
        let Kind::Message(name) = &self.field.kind else { return Err(self.refuse("an object")) };
        let Some(message) = SCHEMA.message(name).filter(|_| self.is_one()) else {
            return Err(self.refuse("an object"));
        };
        let mut inner = Vec::new();
        Object { message, into: &mut inner }.visit_map(map)?;
        self.put_bytes(&inner);
        Ok(())
    }
}

/// As in Go, line breaks within base64 are ignored.
fn bytes(text: &str) -> Option<Vec<u8>> {
    let engine = if text.contains(['-', '_']) { URL_SAFE } else { STANDARD };
    if text.contains(['\r', '\n']) { engine.decode(text.replace(['\r', '\n'], "")) } else { engine.decode(text) }.ok()
}

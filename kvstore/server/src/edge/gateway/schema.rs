//! Message types for the JSON conversion, from the same descriptors that reflection returns: fields in declaration
//! order, with their JSON names.

use std::{collections::HashMap, sync::LazyLock};

use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, field_descriptor_proto as field};

use crate::edge::reflection;

pub(super) static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::new);

#[derive(Default)]
pub(super) struct Schema {
    messages: HashMap<String, Message>,
    enums: HashMap<String, Vec<(String, i32)>>,
    calls: HashMap<String, Call>,
}

pub(super) struct Message {
    pub(super) fields: Vec<Field>,
}

pub(super) struct Field {
    pub(super) name: String,
    /// The name in camel case, which is also accepted.
    pub(super) json_name: String,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) is_list: bool,
    /// The field has explicit presence: messages and members of a `oneof`.
    pub(super) is_explicit: bool,
}

/// The field types that etcd's messages use; a test checks that there are no others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    I32,
    I64,
    U32,
    U64,
    Text,
    Bytes,
    Enum(String),
    Message(String),
    Unknown,
}

pub(super) struct Call {
    input: String,
    output: String,
    /// The client may send several messages (a client stream).
    pub(super) takes_many: bool,
}

// === impl Schema ===

impl Schema {
    fn new() -> Self {
        let mut schema = Self::default();
        for file in reflection::files() {
            let package = format!(".{}", file.package());
            file.message_type.iter().for_each(|message| schema.add(&package, message));
            file.enum_type.iter().for_each(|one| schema.add_enum(&package, one));
            for service in &file.service {
                for method in &service.method {
                    let call = Call {
                        input: method.input_type().to_owned(),
                        output: method.output_type().to_owned(),
                        takes_many: method.client_streaming(),
                    };
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    schema.calls.insert(path, call);
                }
            }
        }
        schema
    }

    fn add(&mut self, within: &str, message: &DescriptorProto) {
        let name = format!("{within}.{}", message.name());
        message.nested_type.iter().for_each(|inner| self.add(&name, inner));
        message.enum_type.iter().for_each(|inner| self.add_enum(&name, inner));
        let fields = message.field.iter().map(Field::new).collect();
        self.messages.insert(name, Message { fields });
    }

    fn add_enum(&mut self, within: &str, one: &EnumDescriptorProto) {
        let values = one.value.iter().map(|value| (value.name().to_owned(), value.number())).collect();
        self.enums.insert(format!("{within}.{}", one.name()), values);
    }

    pub(super) fn message(&self, name: &str) -> Option<&Message> {
        self.messages.get(name)
    }

    /// A method with its request and response type.
    pub(super) fn call(&self, path: &str) -> Option<(&Call, &Message, &Message)> {
        let call = self.calls.get(path)?;
        Some((call, self.message(&call.input)?, self.message(&call.output)?))
    }

    pub(super) fn number_of(&self, of: &str, name: &str) -> Option<i32> {
        self.enums.get(of)?.iter().find(|(known, _)| known == name).map(|(_, number)| *number)
    }

    pub(super) fn name_of(&self, of: &str, number: i32) -> Option<&str> {
        self.enums.get(of)?.iter().find(|(_, known)| *known == number).map(|(name, _)| name.as_str())
    }
}

// === impl Field ===

impl Field {
    fn new(field: &FieldDescriptorProto) -> Self {
        let name = || field.type_name().to_owned();
        let kind = match field.r#type() {
            field::Type::Bool => Kind::Bool,
            field::Type::Int32 => Kind::I32,
            field::Type::Int64 => Kind::I64,
            field::Type::Uint32 => Kind::U32,
            field::Type::Uint64 => Kind::U64,
            field::Type::String => Kind::Text,
            field::Type::Bytes => Kind::Bytes,
            field::Type::Enum => Kind::Enum(name()),
            field::Type::Message => Kind::Message(name()),
            _ => Kind::Unknown,
        };
        Self {
            name: field.name().to_owned(),
            json_name: field.json_name().to_owned(),
            number: field.number().unsigned_abs(),
            is_list: field.label() == field::Label::Repeated,
            is_explicit: matches!(kind, Kind::Message(_)) || field.oneof_index.is_some(),
            kind,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::gateway::routes::ROUTES;

    /// What a message names is there, so that nothing is left out of an answer without a word.
    #[test]
    fn every_route_leads_to_a_call_whose_messages_are_known() {
        for (_, path) in ROUTES {
            assert!(SCHEMA.call(path).is_some(), "{path}");
        }
        for (name, message) in &SCHEMA.messages {
            for field in &message.fields {
                let known = match &field.kind {
                    Kind::Unknown => false,
                    Kind::Enum(of) => SCHEMA.enums.contains_key(of),
                    Kind::Message(of) => SCHEMA.messages.contains_key(of),
                    _ => true,
                };
                assert!(known && !field.json_name.is_empty(), "{name}.{}: {:?}", field.name, field.kind);
            }
        }
    }

    /// Reflection, health and the gateway's own lists apart, etcd's calls are all there.
    #[test]
    fn every_call_of_etcd_has_a_route() {
        let health = |path: &&String| !path.starts_with("/grpc.");
        let missing: Vec<&String> =
            SCHEMA.calls.keys().filter(health).filter(|call| ROUTES.iter().all(|(_, path)| path != call)).collect();
        assert_eq!(missing, ["/etcdserverpb.KV/RangeStream"], "etcd has no route for this one either");
    }
}

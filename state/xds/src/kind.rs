//! The kinds of resources, and their encoding.

use std::fmt;
use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde_json::Value;

use crate::Invalid;

const PREFIX: &str = "type.googleapis.com/";

/// Decoded with the first resource, so that a node without any does not pay for it.
static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(&include_bytes!("../api/descriptors.bin")[..]).expect("protoc has written the description")
});

/// In the order in which they are sent: each refers only to earlier ones, or waits for the later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Secret,
    Cluster,
    Endpoints,
    Listener,
    Routes,
}

/// A `typed_config`. `name` is that of a message below `envoy.`.
pub fn typed(name: &str, mut fields: Value) -> Value {
    fields["@type"] = format!("{PREFIX}envoy.{name}").into();
    fields
}

/// The bytes of a resource, whose fields lack `@type`.
///
/// # Errors
/// If a field is unknown, or has a value of another type.
pub fn encode(kind: Kind, fields: &Value) -> Result<Vec<u8>, Invalid> {
    decode(MESSAGES.get_message_by_name(kind.message()).expect("api/files.txt has every kind"), fields)
        .map(|message| message.encode_to_vec())
}

pub(crate) fn decode(message: MessageDescriptor, fields: &Value) -> Result<DynamicMessage, Invalid> {
    let mut track = serde_path_to_error::Track::new();
    let decoded = DynamicMessage::deserialize(message, serde_path_to_error::Deserializer::new(fields, &mut track));
    decoded.map_err(|error| {
        let path = track.path().to_string();
        Invalid { path: if path == "." { String::new() } else { format!(".{path}") }, rule: error.to_string() }
    })
}

pub(crate) fn all_messages() -> impl Iterator<Item = MessageDescriptor> {
    MESSAGES.all_messages()
}

/// The message that an `@type` names.
pub(crate) fn message_at(url: &str) -> Option<MessageDescriptor> {
    MESSAGES.get_message_by_name(url.strip_prefix(PREFIX)?)
}

impl Kind {
    const ALL: [Self; 5] = [Self::Secret, Self::Cluster, Self::Endpoints, Self::Listener, Self::Routes];

    pub fn of_url(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| url.strip_prefix(PREFIX) == Some(kind.message()))
    }

    /// By its `@type`.
    pub fn of(resource: &Value) -> Option<Self> {
        Self::of_url(resource["@type"].as_str()?)
    }

    pub fn url(self) -> String {
        format!("{PREFIX}{}", self.message())
    }

    /// Whether Envoy takes all of this kind. It asks for the others by name.
    pub fn is_pushed(self) -> bool {
        matches!(self, Self::Cluster | Self::Listener)
    }

    fn message(self) -> &'static str {
        match self {
            Self::Secret => "envoy.extensions.transport_sockets.tls.v3.Secret",
            Self::Cluster => "envoy.config.cluster.v3.Cluster",
            Self::Endpoints => "envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Listener => "envoy.config.listener.v3.Listener",
            Self::Routes => "envoy.config.route.v3.RouteConfiguration",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secret => "secret",
            Self::Cluster => "cluster",
            Self::Endpoints => "endpoints",
            Self::Listener => "listener",
            Self::Routes => "routes",
        })
    }
}

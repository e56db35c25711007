//! A resource of xDS. It is written as the JSON of Envoy's manual, and encoded by the description of Envoy's messages.

use std::fmt;
use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::Value;
use sha2::{Digest, Sha256};

const PREFIX: &str = "type.googleapis.com/";

/// Decoded with the first resource, so that a node without rules for layer 7 does not pay for it.
static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(&include_bytes!("../api/descriptors.bin")[..]).expect("protoc has written the description")
});

/// In the order in which they are sent: each refers only to earlier ones, or waits for the later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Secret,
    Cluster,
    Listener,
    Routes,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(pub(crate) Kind, pub(crate) String);

#[derive(Clone)]
pub(crate) struct Resource {
    pub(crate) key: Key,
    /// Follows from the content, so that Envoy keeps what an earlier agent has sent.
    pub(crate) version: String,
    pub(crate) body: Bytes,
}

/// A `typed_config`. `name` is that of a message below `envoy.`.
pub(crate) fn typed(name: &str, mut fields: Value) -> Value {
    fields["@type"] = format!("{PREFIX}envoy.{name}").into();
    fields
}

/// A few characters that stand for a text.
pub(crate) fn digest(text: &str) -> String {
    Sha256::digest(text)[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

// === impl Kind ===

impl Kind {
    const ALL: [Self; 4] = [Self::Secret, Self::Cluster, Self::Listener, Self::Routes];

    pub(crate) fn of_url(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| url.strip_prefix(PREFIX) == Some(kind.message()))
    }

    pub(crate) fn url(self) -> String {
        format!("{PREFIX}{}", self.message())
    }

    /// Whether Envoy takes all of this kind. It asks for the others by name.
    pub(crate) fn is_pushed(self) -> bool {
        matches!(self, Self::Cluster | Self::Listener)
    }

    fn message(self) -> &'static str {
        match self {
            Self::Secret => "envoy.extensions.transport_sockets.tls.v3.Secret",
            Self::Cluster => "envoy.config.cluster.v3.Cluster",
            Self::Listener => "envoy.config.listener.v3.Listener",
            Self::Routes => "envoy.config.route.v3.RouteConfiguration",
        }
    }
}

// === impl Resource ===

impl Resource {
    /// Adds the name to the fields.
    pub(crate) fn new(kind: Kind, name: &str, mut fields: Value) -> Self {
        fields["name"] = name.into();
        let message = MESSAGES.get_message_by_name(kind.message()).expect("api/files.txt has every kind");
        let version = digest(&fields.to_string());
        // Texts of users stand only in fields that take any text.
        let body = DynamicMessage::deserialize(message, fields).expect("our fields are Envoy's").encode_to_vec().into();
        Self { key: Key(kind, name.to_owned()), version, body }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.0 {
            Kind::Secret => "secret",
            Kind::Cluster => "cluster",
            Kind::Listener => "listener",
            Kind::Routes => "routes",
        };
        write!(f, "{kind} {}", self.1)
    }
}

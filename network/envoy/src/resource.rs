//! A resource of xDS, encoded for Envoy.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use sha2::{Digest, Sha256};
pub(crate) use xds::{Kind, typed};

/// The names of the resources of CiliumEnvoyConfigs begin with it, unless a rule of a policy has asked for them.
pub(crate) const CONFIG: &str = "config/";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(pub(crate) Kind, pub(crate) String);

#[derive(Clone)]
pub(crate) struct Resource {
    pub(crate) key: Key,
    /// Follows from the content, so that Envoy keeps what an earlier agent has sent.
    pub(crate) version: String,
    pub(crate) body: Bytes,
    /// Its fields as JSON, if it has the routes of objects that do not depend on each other.
    pub(crate) shared_table: Option<Arc<str>>,
}

/// A few characters that stand for a text.
pub(crate) fn digest(text: impl AsRef<[u8]>) -> String {
    Sha256::digest(text)[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Resource {
    /// For fields of our own. Texts of users stand only in those that take any text.
    pub(crate) fn new(kind: Kind, name: &str, fields: Value) -> Self {
        Self::try_new(kind, name, fields).expect("our fields are Envoy's")
    }

    /// Adds the name to the fields.
    pub(crate) fn try_new(kind: Kind, name: &str, mut fields: Value) -> Result<Self, xds::Invalid> {
        fields[if kind == Kind::Endpoints { "cluster_name" } else { "name" }] = name.into();
        let body = xds::encode(kind, &fields)?.into();
        Ok(Self { key: Key(kind, name.to_owned()), version: digest(fields.to_string()), body, shared_table: None })
    }

    pub(crate) fn try_shared_table(name: &str, fields: Value) -> Result<Self, xds::Invalid> {
        let shared_table = Some(fields.to_string().into());
        Ok(Self { shared_table, ..Self::try_new(Kind::Routes, name, fields)? })
    }
}

impl Key {
    pub(crate) fn is_of_config(&self) -> bool {
        self.1.starts_with(CONFIG)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0, self.1)
    }
}

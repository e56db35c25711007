//! Table `secrets`: the Secrets that the policies of this node's pods name. It is in no database, so no command shows it.
//!
//! Written by `k8s`; read by `envoy`.

use std::collections::BTreeMap;

use model::SecretName;
use statedb::Row;

/// A Secret that was looked for.
#[derive(Clone, PartialEq)]
pub struct Secret {
    /// Its name.
    pub name: SecretName,
    /// Its values by their keys, or why there are none.
    pub data: Result<BTreeMap<String, Vec<u8>>, String>,
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Secret {}", self.name)
    }
}

impl Row for Secret {
    type Key = SecretName;
    const TABLE: &'static str = "secrets";
    const COLUMNS: &'static [&'static str] = &["NAME"];

    fn key(&self) -> SecretName {
        self.name.clone()
    }

    fn cells(&self) -> Vec<String> {
        vec![self.name.to_string()]
    }
}

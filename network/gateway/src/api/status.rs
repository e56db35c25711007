//! Our part of the status of an object. Conditions lack their time, which whoever writes them adds.

use std::sync::Arc;

use serde_json::{Value, json};

use super::Meta;

pub const CONTROLLER: &str = "io.cilium/gateway-controller";
/// Limit of a message. Users' text is in it, and a route may have 32 parents.
const MAX_MESSAGE: usize = 1000;

#[derive(Debug, Clone, PartialEq)]
pub struct Status {
    pub kind: &'static str,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub value: Value,
}

/// Why a condition is not as it should be.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Fault {
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl Fault {
    pub(super) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    pub(super) fn at(self, path: &str) -> Self {
        Self { message: format!("{path}: {}", self.message), ..self }
    }
}

impl Meta {
    pub(super) fn status(&self, value: Value) -> Status {
        Status { kind: self.kind, namespace: Arc::clone(&self.namespace), name: Arc::clone(&self.name), value }
    }

    pub(super) fn condition(&self, kind: &str, holds: bool, reason: &str, message: &str) -> Value {
        json!({
            "type": kind, "status": if holds { "True" } else { "False" }, "reason": reason,
            "message": message[..message.floor_char_boundary(MAX_MESSAGE)], "observedGeneration": self.generation,
        })
    }

    /// A condition that holds unless there is a fault.
    pub(super) fn unless(&self, kind: &str, fault: Option<&Fault>) -> Value {
        match fault {
            Some(Fault { reason, message }) => self.condition(kind, false, reason, message),
            None if kind == "Accepted" && !self.unused.is_empty() => {
                self.condition(kind, true, kind, &format!("these fields have no effect: {}", self.unused.join(", ")))
            }
            None => self.condition(kind, true, kind, ""),
        }
    }
}

impl Status {
    /// The first message that says what is not served.
    pub fn problem(&self) -> Option<&str> {
        fn find(value: &Value) -> Option<&str> {
            let is_wrong = match value["type"].as_str() {
                Some("Accepted" | "ResolvedRefs") => value["status"] == "False",
                kind => kind == Some("PartiallyInvalid"),
            };
            match value {
                _ if is_wrong => value["message"].as_str(),
                Value::Array(items) => items.iter().find_map(find),
                Value::Object(fields) => fields.values().rev().find_map(find),
                _ => None,
            }
        }
        let is_refused =
            |condition: &&Value| condition["type"] == "Accepted" && condition["reason"] != "ListenersNotValid";
        let whole = self.value["conditions"].as_array().and_then(|all| all.iter().find(is_refused));
        whole.and_then(find).or_else(|| find(&self.value))
    }
}

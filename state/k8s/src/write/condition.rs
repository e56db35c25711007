//! Sets one condition in the status of an object.

use std::time::SystemTime;

use serde_json::{Value, json};

use super::row::{Action, Write};
use crate::timestamp;

/// The write that gives an object this condition; `None` if it has it. Conditions of other types are kept.
pub(super) fn set(path: &str, object: &Value, mut condition: Value, now: SystemTime) -> Option<Write> {
    let all = object["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let (same_type, mut conditions): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|old| old["type"] == condition["type"]);
    if same_type.iter().any(|old| ["status", "reason", "message"].iter().all(|field| old[field] == condition[field])) {
        return None;
    }
    condition["lastTransitionTime"] = timestamp::seconds(now).into();
    conditions.push(condition);
    // The patch replaces the list, so it must fail if somebody has changed the object meanwhile.
    let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
    let body = json!({"metadata": metadata, "status": {"conditions": conditions}});
    Some(Write { path: format!("{path}/status").into(), action: Action::Patch, body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_conditions_stay_and_an_equal_one_is_not_written_again() {
        let conditions = json!([{"type": "Ready", "status": "True"}, {"type": "Valid", "status": "False"}]);
        let object = json!({"metadata": {"resourceVersion": "7"}, "status": {"conditions": conditions}});
        let valid = |object| set("/x", object, json!({"type": "Valid", "status": "True"}), SystemTime::UNIX_EPOCH);
        let patch = valid(&object).unwrap().body;
        let written = json!({"type": "Valid", "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z"});
        assert_eq!(patch["status"]["conditions"], json!([conditions[0], written]));
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        assert_eq!(valid(&patch), None, "each write would cause the next");
    }
}

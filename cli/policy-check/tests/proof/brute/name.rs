//! `matchName` and `matchPattern`, by backtracking.

use serde_json::Value;

pub(super) fn matches(rule: &Value, name: &str) -> bool {
    let pattern = rule["matchName"].as_str().or(rule["matchPattern"].as_str()).unwrap().to_lowercase();
    let pattern = pattern.trim_end_matches('.');
    match pattern.strip_prefix("**.") {
        Some(rest) => name.match_indices('.').any(|(dot, _)| glob(rest.as_bytes(), &name.as_bytes()[dot + 1..])),
        None => pattern == "*" || glob(pattern.as_bytes(), name.as_bytes()),
    }
}

/// A star stands for any characters but the dot.
fn glob(pattern: &[u8], name: &[u8]) -> bool {
    match (pattern, name) {
        ([b'*', rest @ ..], _) if glob(rest, name) => true,
        ([b'*', ..], [first, name @ ..]) => *first != b'.' && glob(pattern, name),
        ([wanted, rest @ ..], [first, name @ ..]) => wanted == first && glob(rest, name),
        _ => pattern.is_empty() && name.is_empty(),
    }
}

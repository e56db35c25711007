//! Checks labels by the rules of Kubernetes. A selector with an invalid label would never match.

use std::fmt::Write;

/// Maximum length of a value, and of a key without its prefix.
const MAX: usize = 63;
/// Maximum length of a prefix, which is a DNS name.
const MAX_PREFIX: usize = 253;

/// Checks key and value.
///
/// # Errors
///
/// The message has the key or value, and the rule.
pub(crate) fn check(key: &str, value: &str) -> Result<(), String> {
    check_key(key)?;
    check_value(value)
}

pub(crate) fn check_key(key: &str) -> Result<(), String> {
    let (prefix, name) = key.rsplit_once('/').unwrap_or(("", key));
    let is_prefix = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    if is_word(name) && prefix.len() <= MAX_PREFIX && prefix.chars().all(is_prefix) {
        return Ok(());
    }
    Err(format!(
        "no label has the key {}: a name of up to {MAX} letters, digits, -, _ and ., behind PREFIX/ if it has one",
        shown(key)
    ))
}

pub(crate) fn check_value(value: &str) -> Result<(), String> {
    if value.is_empty() || is_word(value) {
        return Ok(());
    }
    Err(format!(
        "no label has the value {}: up to {MAX} letters, digits, -, _ and ., a letter or digit at both ends",
        shown(value)
    ))
}

fn is_word(text: &str) -> bool {
    let is_inner = |c: char| c.is_ascii_alphanumeric() || ['-', '_', '.'].contains(&c);
    let is_edge = |c: char| c.is_ascii_alphanumeric();
    text.len() <= MAX && text.starts_with(is_edge) && text.ends_with(is_edge) && text.chars().all(is_inner)
}

/// Quotes the text, and adds the code of a character that is not ASCII, because it may look like an ASCII character.
fn shown(text: &str) -> String {
    let mut shown = format!("{text:?}");
    if let Some(odd) = text.chars().find(|c| !c.is_ascii()) {
        write!(shown, " (with U+{:04X})", u32::from(odd)).ok();
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_label_can_have_is_named() {
        for value in ["", "web", "a-b_c.d", "0", &"x".repeat(63)] {
            assert_eq!(check("app.kubernetes.io/name", value), Ok(()), "{value}");
        }
        for value in ["web ", "web*", "web, till", "\u{201c}web\u{201d}", "-a", &"x".repeat(64)] {
            let error = check("app", value).unwrap_err();
            assert!(error.contains(&format!("{value:?}")), "{error}");
        }
        assert!(check("app", "\u{201c}web").unwrap_err().contains("U+201C"));
        for key in ["", "a b", "a/b/c", "/", "app:x"] {
            assert!(check(key, "x").is_err(), "{key}");
        }
    }
}

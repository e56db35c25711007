//! Checks labels by the rules of Kubernetes. A selector with an invalid label would never match.

use model::{Requirement, Selector, SelectorKey};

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

/// Parses a selector as `kubectl -l` takes it: `a=b,c!=d,e in (f,g),h notin (i),j,!k`.
pub(crate) fn selector(text: &str) -> Result<Selector, String> {
    let mut is_in_list = false;
    let ends_a_part = |letter| {
        is_in_list = letter == '(' || (is_in_list && letter != ')');
        letter == ',' && !is_in_list
    };
    let parts = text.split(ends_a_part).map(str::trim).filter(|part| !part.is_empty());
    let requirements: Vec<Requirement> = parts.map(requirement).collect::<Result<_, _>>()?;
    Selector::try_new(requirements).map_err(|error| error.to_string())
}

fn requirement(text: &str) -> Result<Requirement, String> {
    let key = |key: &str| check_key(key.trim()).map(|()| SelectorKey::any(key.trim()));
    if let Some((before, list)) = text.strip_suffix(')').and_then(|rest| rest.split_once('(')) {
        let values: Vec<&str> = list.split(',').map(str::trim).collect();
        values.iter().try_for_each(|value| check_value(value))?;
        return match before.trim_end().rsplit_once(' ') {
            Some((name, "in")) => Ok(Requirement::is_in(key(name)?, values)),
            Some((name, "notin")) => Ok(Requirement::not_in(key(name)?, values)),
            _ => Err(format!("{text:?} is neither `KEY in (VALUE,...)` nor `KEY notin (VALUE,...)`")),
        };
    }
    let Some((name, value)) = text.split_once("==").or_else(|| text.split_once('=')) else {
        return match text.strip_prefix('!') {
            Some(name) => key(name).map(Requirement::does_not_exist),
            None => key(text).map(Requirement::exists),
        };
    };
    let value = value.trim();
    check_value(value)?;
    match name.strip_suffix('!') {
        Some(name) => Ok(Requirement::not_in(key(name)?, [value])),
        None => Ok(Requirement::is(key(name)?, value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_is_read_as_by_kubectl() {
        let labels = model::Labels::of_object(&[("role".to_owned(), "edge".to_owned())].into());
        for (text, matches) in [
            ("role=edge", true),
            ("role == edge, !spot", true),
            ("role!=edge", false),
            ("role in (core, edge),zone notin (a,b)", true),
            ("role notin (core,edge)", false),
            ("role,zone", false),
            ("", true),
        ] {
            assert_eq!(selector(text).unwrap().matches(&labels), matches, "{text}");
        }
        for text in ["role in edge", "role is (edge)", "role in (edge", "=edge", "role=a b"] {
            assert!(selector(text).is_err(), "{text}");
        }
    }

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

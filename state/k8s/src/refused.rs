//! Errors and remarks about an object.

use std::fmt;

/// An invalid value: its path, and the rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Refused {
    /// The path in the object: `spec.ports[0].port`. Empty: the whole object.
    pub path: String,
    /// The reason, and what to write instead.
    pub rule: String,
}

/// A remark about a valid object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remark {
    /// The path in the object.
    pub path: String,
    /// The consequence.
    pub rule: String,
    /// Whether it is probably a mistake; otherwise the field is not supported yet.
    pub degrades: bool,
}

// === impl Refused ===

impl Refused {
    /// A refusal of the value at a path.
    pub fn at(path: impl Into<String>, rule: impl Into<String>) -> Self {
        Self { path: path.into(), rule: rule.into() }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write(f, &self.path, &self.rule)
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write(f, &self.path, &self.rule)
    }
}

fn write(f: &mut fmt::Formatter<'_>, path: &str, rule: &str) -> fmt::Result {
    if path.is_empty() { f.write_str(rule) } else { write!(f, "{path}: {rule}") }
}

/// Removes indexes and quoted values from a message, so that messages with the same cause are equal. The result is a
/// key, not for display.
pub(crate) fn cause(sentence: &str) -> String {
    let (mut cause, mut rest) = (String::with_capacity(sentence.len()), sentence);
    while let Some(start) = rest.find(['"', '[']) {
        let (end, after) = (if rest.as_bytes()[start] == b'"' { '"' } else { ']' }, &rest[start + 1..]);
        cause.push_str(&rest[..=start]);
        // Brackets are removed only around an index or a key.
        let is_own = end == '"' || after.starts_with(|c: char| c == '"' || c.is_ascii_digit());
        rest = if is_own { after.find(end).map_or("", |end| &after[end + 1..]) } else { after };
    }
    cause + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_mistake_has_one_cause_wherever_it_is_made() {
        let of =
            |index: usize, value: &str| cause(&format!("spec.ports[{index}].port: {value:?} is text, write {value:?}"));
        assert_eq!(of(0, "80"), of(17, "a\u{e9}"));
        assert_eq!(of(0, "80"), "spec.ports[.port: \" is text, write \"");
        assert_eq!(cause("`ingress: [{}]` and ["), "`ingress: [{}]` and [");
    }
}

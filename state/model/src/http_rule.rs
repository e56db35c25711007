//! A rule for HTTP requests, and the requests that it matches.

mod portable;
mod re2;
mod size;

use std::{fmt, str::FromStr};

use regex::{Regex, RegexBuilder};

use self::re2::translate;
use crate::{HttpRequest, SecretName};

/// The most memory that a compiled expression may take.
const MAX_COMPILED: usize = 64 << 20;
const MAX_COMPILED_IN_0_2: usize = 1 << 20;
/// Our bootstrap lets Envoy take 100,000.
const MAX_INSTRUCTIONS: usize = 99_000;

/// All parts must match; a missing part matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HttpRule {
    pub method: Option<HttpPattern>,
    /// Compared with the path and its query.
    pub path: Option<HttpPattern>,
    pub host: Option<HttpPattern>,
    pub headers: Vec<HeaderMatch>,
}

/// A header that a request must have.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HeaderMatch {
    pub name: String,
    /// Without it and without a Secret, any value matches.
    pub value: Option<String>,
    /// It has the value. `value` counts only while it is missing.
    pub secret: Option<SecretName>,
    pub mismatch: Mismatch,
}

/// What becomes of a request that lacks a header, or has another value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mismatch {
    /// The rule does not match.
    #[default]
    Fail,
    Log,
    /// It gets the value, beside its own.
    Add,
    Delete,
    Replace,
}

/// A regular expression in the syntax of RE2 that must match a whole text. It is kept as text, because Envoy evaluates it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HttpPattern(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a regular expression: {1}")]
pub struct InvalidHttpPattern(String, String);

// === impl HttpRule ===

impl HttpRule {
    /// The value in a Secret is not known here, so any matches unless the rule has one of its own.
    pub fn matches(&self, request: &HttpRequest) -> bool {
        if self.path.is_some() && request.hides_dot_segment() {
            return false;
        }
        let path = request.normal_path();
        let parts = [(&self.method, &request.method), (&self.path, &path), (&self.host, &request.host)];
        let has = |wanted: &HeaderMatch| {
            let is_equal = |sent: String| wanted.value.as_ref().is_none_or(|value| *value == sent);
            wanted.mismatch != Mismatch::Fail || request.header(&wanted.name).is_some_and(is_equal)
        };
        parts.iter().all(|(pattern, text)| pattern.as_ref().is_none_or(|pattern| pattern.matches(text)))
            && self.headers.iter().all(has)
    }
}

/// As in a policy: `method GET, path /public/.*, header X-Token`. Values of headers are left out, since they may be secret.
impl fmt::Display for HttpRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [("method", &self.method), ("path", &self.path), ("host", &self.host)];
        let parts = parts.iter().filter_map(|(name, pattern)| Some(format!("{name} {}", pattern.as_ref()?.0)));
        let parts: Vec<_> = parts.chain(self.headers.iter().map(|header| format!("header {}", header.name))).collect();
        if parts.is_empty() { f.write_str("any request") } else { f.write_str(&parts.join(", ")) }
    }
}

// === impl HttpPattern ===

impl HttpPattern {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// About how many instructions it compiles to. Nothing is compiled for that.
    pub fn size(&self) -> usize {
        size::estimate(&translate(&self.0)).unwrap_or(self.0.len())
    }

    /// Whether Envoy is certain to accept it, if it is not too large.
    pub fn is_portable(&self) -> bool {
        portable::is_portable(&self.0)
    }

    /// Whether a portable one stays within Envoy's limit for one expression, also with a little around it.
    pub fn fits_envoy(&self) -> bool {
        size::most_instructions(&self.0).is_some_and(|count| count <= MAX_INSTRUCTIONS)
    }

    /// Whether release 0.2.0 takes it. That compiles each pattern, and refuses the whole policy for one that is too large.
    pub fn is_taken_by_0_2(&self) -> bool {
        compile(&translate(&self.0), MAX_COMPILED_IN_0_2).is_ok()
    }

    fn matches(&self, text: &str) -> bool {
        compile(&format!("^(?:{})$", translate(&self.0)), MAX_COMPILED)
            .is_ok_and(|expression| expression.is_match(text))
    }
}

impl FromStr for HttpPattern {
    type Err = InvalidHttpPattern;

    fn from_str(text: &str) -> Result<Self, InvalidHttpPattern> {
        // Only the syntax is checked: ten letters such as `\pL{1000}` compile to megabytes, and agents read every policy.
        match compile(&translate(text), 0) {
            Err(regex::Error::Syntax(error)) => {
                let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
                Err(InvalidHttpPattern(text.to_owned(), reason.to_owned()))
            }
            _ => Ok(Self(text.to_owned())),
        }
    }
}

fn compile(text: &str, max_bytes: usize) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text).size_limit(max_bytes).build()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_pattern_matches_the_whole_text_as_re2_reads_it() {
        let matches = |pattern: &str, text: &str| pattern.parse::<HttpPattern>().unwrap().matches(text);
        assert!(matches("/public(/.*)?", "/public/x") && !matches("/public(/.*)?", "/public?q=1"));
        assert!(matches("GET|PUT", "PUT") && !matches("GET|PUT", "GETS"));
        assert!(
            matches("/users/{id}", "/users/{id}")
                && matches("a{2,}", "aaa")
                && matches(r"\p{Lu}\w{64}", &"A".repeat(65))
        );
        assert!(matches(r"\Q/a.b\E+", "/a.bb") && !matches(r"\Q/a.b", "/axb"));
        assert!("/a(".parse::<HttpPattern>().unwrap_err().to_string().ends_with("unclosed group"));
    }

    proptest! {
        #[test]
        fn no_pattern_panics(text in r"[\\QEpxw{},01aä(\[\]^:-]{0,12}") {
            if let Ok(pattern) = text.parse::<HttpPattern>() {
                pattern.matches("a");
            }
        }
    }

    /// Envoy counted 140,005 instructions for the last.
    #[test]
    fn groups_and_branches_count_towards_envoys_limit() {
        let fits = |text: String| text.parse::<HttpPattern>().unwrap().fits_envoy();
        assert!(fits("/[^/]{1,255}".repeat(20)) && fits("((((a)))){0,1000}".repeat(8)));
        assert!(!fits("((((a)))){0,1000}".repeat(14)));
    }

    #[test]
    fn counts_and_classes_are_read_as_re2_reads_them() {
        let pattern = |text: &str| text.parse::<HttpPattern>().unwrap();
        for (text, matched, other) in [
            ("a{01}", "a{01}", "a"),
            ("a{1,02}", "a{1,02}", "a"),
            ("[[a]b]", "[b]", "b"),
            ("[a&&b]", "&", "c"),
            ("[+--]", ",", "."),
            (r"[^]\w-.[:space:]]", "/", "-"),
            (r"[\x41-\x43]", "B", "D"),
        ] {
            assert!(pattern(text).matches(matched) && !pattern(text).matches(other), "{text}");
        }
        assert!(pattern(&format!("(a{{{}1}}){{1000}}", "0".repeat(200))).size() > 200_000);
        assert!(pattern("[[a](abc){1000}]").size() > 3000);
    }

    #[test]
    fn what_matches_nothing_has_the_size_that_envoy_has_counted() {
        for (text, counted) in [("(((()))){1000}", 8004), (r"(?:\b*){1000}", 5004)] {
            assert!(text.parse::<HttpPattern>().unwrap().size() >= counted / 2, "{text}");
            assert!(size::most_instructions(text) >= Some(counted), "{text}");
        }
    }
}

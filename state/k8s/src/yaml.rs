//! Parses a YAML document as `kubectl` does, with errors that tell what to write instead.
//!
//! ```text
//!   text ──aliases are counted──> compose ──> value            Lines: where each field stands, found only when needed
//!     └─ refused? once more without tabs behind colons and without comments ─ refused again: find the cause
//! ```

mod compose;
mod lines;
mod scalar;

use runtime::yaml::{Aliases, Quoting, cause, odd_space, respell};
use serde_json::Value;

pub(crate) use lines::Lines;
pub(crate) use scalar::whole;

/// Prefix of the parser's messages.
const PARSER: &str = "not YAML: ";

/// A parse error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct YamlError {
    /// The line in the file, from 1.
    pub(crate) line: u32,
    /// The error, and what to write instead.
    pub(crate) why: String,
}

/// Parses a document. It begins in line `first` of its file. `is_whole`: the file is valid UTF-8. `aliases` is shared by
/// the documents of the file.
///
/// # Errors
///
/// [`YamlError`].
pub(crate) fn value(text: &str, first: u32, is_whole: bool, aliases: &mut Aliases) -> Result<Value, YamlError> {
    let mut parse = |text: &str| {
        // Only anchors cause copies, and most documents have none.
        if text.contains('&') {
            aliases.count(text)?;
        }
        compose::compose(text, first, is_whole)
    };
    let parsed = parse(text).or_else(|broken| match respell(text).filter(|_| broken.why.starts_with(PARSER)) {
        Some(spelled) => parse(&spelled),
        None => Err(broken),
    });
    parsed.map_err(|broken| {
        let broken = explain(text, broken);
        YamlError { line: first + broken.line - 1, ..broken }
    })
}

/// Finds the cause of an error, and its line.
fn explain(text: &str, broken: YamlError) -> YamlError {
    let number = broken.line as usize;
    let found = match broken.why.strip_prefix(PARSER) {
        Some(said) => cause(text, number, said, Quoting::Lines),
        // Our own messages already tell what to do.
        None => text.lines().nth(number.wrapping_sub(1)).and_then(odd_space).map(|why| (number, why)),
    };
    found.map_or(broken, |(line, why)| YamlError { line: small(line), why })
}

impl From<runtime::yaml::Error> for YamlError {
    fn from(error: runtime::yaml::Error) -> Self {
        let prefix = if error.is_of_parser { PARSER } else { "" };
        Self { line: small(error.line), why: format!("{prefix}{}", error.why) }
    }
}

/// Converts a number of lines or bytes, with saturation.
fn small(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;

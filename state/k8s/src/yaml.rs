//! Parses a YAML document as `kubectl` does, with errors that tell what to write instead.
//!
//! ```text
//!   text ──events──> compose ──> value            line_of: where a field stands, looked for only when it is refused
//!     └─ refused? once more without tabs behind colons and without comments (lenient) ─ refused again: explain
//! ```

mod compose;
mod explain;
mod lenient;
mod lines;
mod scalar;

use serde_json::Value;

pub(crate) use explain::odd_space;
pub(crate) use lines::line_of;
pub(crate) use scalar::whole;

/// A parse error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct YamlError {
    /// The line in the file, from 1.
    pub(crate) line: u32,
    /// The error, and what to write instead.
    pub(crate) why: String,
}

/// Parses a document. It begins in line `first` of its file. `is_whole`: the file is valid UTF-8.
///
/// # Errors
///
/// [`YamlError`].
pub(crate) fn value(text: &str, first: u32, is_whole: bool) -> Result<Value, YamlError> {
    compose::compose(text, first, is_whole).or_else(|broken| {
        let spelled = lenient::respell(text);
        let again = spelled.and_then(|spelled| compose::compose(&spelled, first, is_whole).ok());
        let broken = again.ok_or_else(|| explain::explain(text, broken));
        broken.map_err(|broken| YamlError { line: first + broken.line - 1, ..broken })
    })
}

/// Converts a number of lines or bytes, with saturation.
fn small(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;

//! What all readers of YAML share: a limit for aliases, and errors that tell what to write instead.
//!
//! ```text
//!   text ──Aliases::count──> parser ──> value
//!     └─ refused? once more without tabs behind colons and without comments (respell) ─ refused again: cause
//! ```
//! An [`Error`] quotes no line, because files of settings hold passwords and tokens.

mod aliases;
mod explain;
mod lenient;
mod write;

use serde::de::DeserializeOwned;

pub use aliases::{Aliases, MAX_DEPTH};
pub use explain::{Quoting, cause, odd_space};
pub use lenient::respell;
pub use write::to_string;

/// Why a text cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct Error {
    /// From 1.
    pub line: usize,
    /// From 1.
    pub column: usize,
    /// What is wrong, and what to write instead.
    pub why: String,
    /// Whether the parser says this, in its own terms.
    pub is_of_parser: bool,
}

/// Parses a file that has one document.
///
/// # Errors
///
/// When it is no YAML, its aliases stand for too much, or it does not have the form of `T`.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    read(text, |text| serde_saphyr::from_str_with_options(text, options()))
}

/// Parses a file that may have several documents.
///
/// # Errors
///
/// As [`from_str`].
pub fn from_multiple<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, Error> {
    read(text, |text| serde_saphyr::from_multiple_with_options(text, options()))
}

/// Checks the syntax and the aliases of a file that a library is going to read.
///
/// # Errors
///
/// When it is no YAML, or its aliases stand for too much.
pub fn check(text: &str) -> Result<(), Error> {
    read(text, |_| Ok(()))
}

/// Templates write `port: "2379"`, and mean the number.
fn options() -> serde_saphyr::Options {
    serde_saphyr::options! { coerce_quoted_scalars: true }
}

fn read<T>(text: &str, parse: impl Fn(&str) -> Result<T, serde_saphyr::Error>) -> Result<T, Error> {
    let spelled = match Aliases::default().count(text) {
        Ok(()) => None,
        Err(error) => {
            let Some(spelled) = respell(text).filter(|_| error.is_of_parser) else {
                return Err(error.explained(text));
            };
            Aliases::default().count(&spelled).map_err(|error| error.explained(text))?;
            Some(spelled)
        }
    };
    parse(spelled.as_deref().unwrap_or(text)).map_err(|error| {
        let (line, column) = error.location().map_or((1, 1), |at| (at.line() as usize, at.column() as usize));
        let said = error.without_snippet().to_string();
        let said = said.lines().next().unwrap_or_default();
        let why = crate::without_passwords(said.rsplit_once(" at line ").map_or(said, |(what, _)| what));
        // A missing or an odd space can leave valid YAML of another form.
        let slip = explain::slip(text, line).filter(|(at, _)| *at == line);
        Error { line, column, why: slip.map_or_else(|| why.to_string(), |(_, why)| why), is_of_parser: false }
    })
}

// === impl Error ===

impl Error {
    /// The error with its probable cause in place of the parser's words.
    pub(crate) fn explained(self, text: &str) -> Self {
        match self.is_of_parser.then(|| cause(text, self.line, &self.why, Quoting::Nothing)).flatten() {
            Some((line, why)) => Self { line, column: if line == self.line { self.column } else { 1 }, why, ..self },
            None => self,
        }
    }
}

impl From<granit_parser::ScanError> for Error {
    fn from(error: granit_parser::ScanError) -> Self {
        let (line, column) = (error.marker().line().max(1), error.marker().col() + 1);
        Self { line, column, why: error.info().to_owned(), is_of_parser: true }
    }
}

#[cfg(test)]
mod tests;

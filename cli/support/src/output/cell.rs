//! A cell of a table. Only the command decides where it has line breaks, never a value.

use std::fmt::Display;

use super::visible;

/// Text that is ready to be shown.
#[derive(Debug, Clone, Default)]
pub struct Cell(pub(super) String);

impl Cell {
    /// A line for each value.
    pub fn lines(values: impl IntoIterator<Item = impl Display>) -> Self {
        Self(values.into_iter().map(|value| visible(&value.to_string())).collect::<Vec<_>>().join("\n"))
    }
}

impl From<String> for Cell {
    fn from(value: String) -> Self {
        Self(visible(&value))
    }
}

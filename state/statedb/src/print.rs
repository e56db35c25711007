//! Prints tables as text and JSON, for the CLI and the tests.

use serde_json::{Map, Value};

use crate::{Row, RowRef};

/// Aligns columns, with two blanks between them and none at the ends of lines.
pub(crate) fn text<'a, R: Row>(rows: impl Iterator<Item = &'a RowRef<R>>) -> String {
    let head = R::COLUMNS.iter().map(|column| (*column).to_owned()).collect();
    let lines: Vec<Vec<String>> = std::iter::once(head).chain(rows.map(cells)).collect();
    let width = |column: usize| lines.iter().filter_map(|line| line.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..R::COLUMNS.len()).map(|column| width(column).unwrap_or(0)).collect();
    let mut text = String::new();
    for line in &lines {
        let padded = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        text.push_str(padded.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// Escapes control characters. Names and labels come from outside: they could otherwise control a terminal, or forge a
/// row with a line break.
fn cells<R: Row>(row: &RowRef<R>) -> Vec<String> {
    let visible = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    let cell = |cell: String| {
        if cell.contains(char::is_control) { cell.chars().map(visible).collect() } else { cell }
    };
    row.cells().into_iter().map(cell).collect()
}

/// An array with one object per row. All values are strings.
pub(crate) fn json<'a, R: Row>(rows: impl Iterator<Item = &'a RowRef<R>>) -> Value {
    let object = |row: &RowRef<R>| {
        let cells = R::COLUMNS.iter().zip(row.cells());
        Value::Object(cells.map(|(column, cell)| ((*column).to_owned(), Value::String(cell))).collect::<Map<_, _>>())
    };
    Value::Array(rows.map(object).collect())
}

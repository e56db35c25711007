//! Prints lists as a table, JSON or YAML, with colours on a terminal.

use std::io::{self, IsTerminal, Write};

use anyhow::Result;
use comfy_table::{ContentArrangement, Table, presets};
use serde::Serialize;

mod cell;
mod escape;
mod jsonpath;

pub use cell::Cell;
pub use escape::{complaint, print_exactly, print_names, visible, visible_lines};

/// The format of the output.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Form {
    /// Table
    #[default]
    Table,
    /// JSON
    Json,
    /// YAML
    Yaml,
    /// The parts of the JSON that a template selects.
    JsonPath(&'static str),
}

/// `-o`.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Output {
    /// Output format: table, json, yaml, or jsonpath=TEMPLATE such as jsonpath='{[*].id}'
    #[arg(long, short, global = true, value_name = "FORM", default_value = "table", value_parser = form)]
    pub output: Form,
}

fn form(text: &str) -> Result<Form, String> {
    match (text, text.strip_prefix("jsonpath=")) {
        // Cilium's name for it.
        ("table" | "summary", _) => Ok(Form::Table),
        ("json", _) => Ok(Form::Json),
        ("yaml", _) => Ok(Form::Yaml),
        (_, Some(template)) => {
            jsonpath::check(template)?;
            // Set once, and used until the program ends.
            Ok(Form::JsonPath(Box::leak(template.to_owned().into_boxed_str())))
        }
        _ => Err("there are table, json, yaml and jsonpath=TEMPLATE".to_owned()),
    }
}

/// Formats a Unix time in milliseconds as the time of day in UTC: `14:03:22.117`.
pub fn time_of_day(millis: u64) -> String {
    let (seconds, rest) = (millis / 1000 % 86_400, millis % 1000);
    format!("{:02}:{:02}:{:02}.{rest:03}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// A severity, for colours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Good,
    Doubtful,
    Bad,
}

impl Output {
    /// Prints a list of values, or a table with a header.
    pub fn list<T: Serialize, C: Into<Cell>>(
        self,
        head: &[&str],
        values: &[T],
        row: impl Fn(&T) -> Vec<C>,
    ) -> Result<()> {
        match self.output {
            Form::Table => print(&columns(head, values.iter().map(row), width())),
            _ => self.value(&values),
        }
    }

    /// Prints one value as JSON or YAML. For a table it prints YAML, which is as readable.
    pub fn value<T: Serialize>(self, value: &T) -> Result<()> {
        match self.output {
            Form::Json => print(&format!("{}\n", serde_json::to_string_pretty(value)?)),
            Form::JsonPath(template) => {
                let text = jsonpath::render(template, &serde_json::to_value(value)?).map_err(anyhow::Error::msg)?;
                print(&format!("{text}\n"))
            }
            _ => print(&runtime::yaml::to_string(value)?),
        }
    }
}

/// The width of the terminal; `None` if the output is not a terminal, and lines are not wrapped.
pub fn width() -> Option<u16> {
    let stdout = io::stdout();
    stdout.is_terminal().then(|| terminal_size::terminal_size_of(stdout).map(|(width, _)| width.0)).flatten()
}

/// Formats aligned columns, wrapped to `width`, without blanks at line ends.
pub fn columns<C: Into<Cell>>(head: &[&str], rows: impl Iterator<Item = Vec<C>>, width: Option<u16>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    if let Some(width) = width {
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
    }
    if !head.is_empty() {
        table.set_header(head.iter().map(ToString::to_string));
    }
    for row in rows {
        table.add_row(row.into_iter().map(|cell| cell.into().0));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

/// Whether standard output is a terminal that shows colours, and `NO_COLOR` is not set.
pub fn has_colours() -> bool {
    let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    io::stdout().is_terminal() && !set("NO_COLOR") && !dumb
}

/// Adds a colour if standard output [has them](has_colours).
pub fn paint(tone: Tone, text: &str) -> String {
    if !has_colours() {
        return text.to_owned();
    }
    let code = match tone {
        Tone::Good => 32,
        Tone::Doubtful => 33,
        Tone::Bad => 31,
    };
    format!("\x1b[{code}m{text}\x1b[0m")
}

/// The reader of the output has closed the pipe (`| head`), which is no error.
#[derive(Debug)]
pub struct ReaderGone;

impl std::fmt::Display for ReaderGone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the reader of the output has gone")
    }
}

impl std::error::Error for ReaderGone {}

/// Prints text. [`ReaderGone`] ends the program successfully.
pub fn print(text: &str) -> Result<()> {
    print_bytes(text.as_bytes())
}

fn print_bytes(bytes: &[u8]) -> Result<()> {
    let mut stdout = io::stdout();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(ReaderGone.into()),
        result => Ok(result?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_cells_of_several_lines_stay_in_theirs() {
        let rows = [vec![Cell::lines([1]), Cell::lines(["a", "b"]), "x".to_owned().into()]];
        assert_eq!(columns(&["ID", "LABELS", "Z"], rows.into_iter(), None), "ID  LABELS  Z\n1   a       x\n    b\n");
    }

    #[test]
    fn a_terminal_s_width_is_kept_and_a_pipe_has_none() {
        let row = || [vec!["k8s:app=frontend k8s:team=shop k8s:tier=web".to_owned(), "ready".to_owned()]].into_iter();
        let narrow = columns(&["LABELS", "STATUS"], row(), Some(30));
        assert!(narrow.lines().all(|line| line.chars().count() <= 30) && narrow.lines().count() > 2, "{narrow}");
        assert_eq!(columns(&["LABELS", "STATUS"], row(), None).lines().count(), 2);
    }

    #[test]
    fn names_from_elsewhere_do_not_steer_the_terminal() {
        let rows = [vec!["a\x1b[2Jb\rc\nd".to_owned()]];
        assert_eq!(columns(&["NAME"], rows.into_iter(), None), "NAME\na\\u{1b}[2Jb\\rc\\nd\n");
    }
}

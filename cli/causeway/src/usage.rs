//! Reports an invalid command line: a line with the error, its place and a suggestion, then where to find help.

mod replacements;
mod unknown;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use cli_support::output::complaint;

/// The exit code for an invalid command line.
pub(crate) const WRONG: u8 = 2;

/// Prints the error. `words` are the arguments; `origins` has the options from files and variables.
pub(crate) fn refuse(error: &clap::Error, words: &[OsString], origins: &BTreeMap<String, String>) -> ExitCode {
    if !error.use_stderr() {
        // Help and version, coloured only on a terminal. A closed pipe is no error.
        error.print().ok();
        return ExitCode::SUCCESS;
    }
    if let Some(line) = unknown::answer(error, words) {
        // Standard error is closed, so the message has no reader.
        writeln!(std::io::stderr(), "error: {line}").ok();
        return ExitCode::from(WRONG);
    }
    let text = error.render().to_string();
    let mut paragraphs = text.trim_end().split("\n\n").map(|paragraph| {
        let lines: Vec<&str> = paragraph.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        lines.join(" ")
    });
    let mut line = paragraphs.next().unwrap_or_default();
    let mut help = Vec::new();
    for paragraph in paragraphs {
        match paragraph.strip_prefix("tip: ") {
            Some(tip) => line.push_str(&format!("; {}", tip.replace("a similar argument exists", "did you mean"))),
            None => help.push(paragraph),
        }
    }
    if let Some(origin) = option(error).and_then(|option| origins.get(option)) {
        line.push_str(&format!(" (from {origin})"));
    }
    let empty = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    let shown = if empty { text } else { format!("{}\n{}\n", complaint(line), help.join("\n")) };
    // Standard error is closed, so the message has no reader.
    std::io::stderr().write_all(shown.as_bytes()).ok();
    ExitCode::from(WRONG)
}

/// The name of the option with the error.
fn option(error: &clap::Error) -> Option<&str> {
    let Some(ContextValue::String(shown)) = error.get(ContextKind::InvalidArg) else { return None };
    shown.strip_prefix("--")?.split([' ', '=']).next()
}

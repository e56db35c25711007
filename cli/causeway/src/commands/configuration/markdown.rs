//! Renders the options of all processes as tables.

use super::Process;
use super::option::{ProcessOption, grouped};

/// A section for each process.
pub(super) fn tables(root: &clap::Command) -> String {
    Process::ALL.iter().map(|process| section(*process, root)).collect::<Vec<_>>().join("\n")
}

fn section(process: Process, root: &clap::Command) -> String {
    let mut text = format!("## {}\n\n`causeway {}`\n", process.title(), process.words().join(" "));
    for (heading, options) in grouped(process.command(root)) {
        text.push_str(&format!("\n**{heading}**\n\n| option | environment | default | meaning |\n|---|---|---|---|\n"));
        text.extend(options.iter().map(row));
    }
    text
}

fn row(option: &ProcessOption) -> String {
    let code = |text: &String| format!("`{text}`");
    let variables: Vec<_> = option.variables.iter().map(code).collect();
    let described = option.described().replace('|', "\\|").replace('<', "&lt;");
    // A default that depends on the host is part of the description, as in `--help`.
    let (meaning, worked_out) = match described.split_once(" [default: ") {
        Some((meaning, rest)) => (meaning, rest.trim_end_matches(']')),
        None => (described.as_str(), ""),
    };
    let default = option.default.as_ref().map_or_else(|| worked_out.to_owned(), code);
    format!("| `{}` | {} | {default} | {meaning} |\n", option.name, variables.join(", "))
}

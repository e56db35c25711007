//! Checks that people can read log lines: no field may print a struct or an enum as debug text.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::repo;

/// Fields whose debug text is readable: durations (`15s`), and a word.
const PLAIN: [&str; 2] = ["wait", "what"];

const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// Fields of log lines that are printed with `?`.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut complaints = Vec::new();
    for file in repo::files(root)? {
        let relative = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        // The examples below are not log lines.
        let elsewhere = ["fixtures/", "tests/", "tidy/logs.rs"].iter().any(|part| relative.contains(part));
        if !relative.ends_with(".rs") || elsewhere {
            continue;
        }
        let text = fs::read_to_string(&file).with_context(|| format!("read {relative}"))?;
        for (number, field) in debug_fields(&text) {
            complaints
                .push(format!("{relative}:{number}: the log line prints {field} as debug text: write it in words"));
        }
    }
    Ok(complaints)
}

/// The line number and the name of each field that a macro of `tracing` prints with `?`.
fn debug_fields(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut inside = false;
    for (number, line) in (1..).zip(text.lines()) {
        inside |= LEVELS.iter().any(|level| line.contains(&format!("tracing::{level}!(")));
        if !inside {
            continue;
        }
        let fields = line.split(['(', ',']).map(str::trim);
        let name = |field: &str| match field.split_once("= ?") {
            Some((name, _)) => Some(name.trim().to_owned()),
            None => field.strip_prefix('?').map(str::to_owned),
        };
        let names = fields.filter(|field| !field.contains('"')).filter_map(name);
        found.extend(names.filter(|name| !PLAIN.contains(&name.as_str())).map(|name| (number, name)));
        inside = !line.trim_end().ends_with([';', '}']);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_text_is_found_in_lines_of_any_length() {
        let text = "tracing::info!(%a, ?batch, \"x\");\nlet a = b?;\ntracing::warn!(\n    map = ?info,\n    ?wait,\n    \"x\"\n);\n";
        assert_eq!(debug_fields(text), [(1, "batch".to_owned()), (4, "map".to_owned())]);
    }
}

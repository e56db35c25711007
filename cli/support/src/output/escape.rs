//! Keeps values from beginning lines of their own and from controlling the terminal. Values from a store stay exact for
//! programs.

use std::io::{self, IsTerminal};

use anyhow::Result;

use super::{print, print_bytes};

/// Escapes the line breaks and control characters of a value.
pub fn visible(text: &str) -> String {
    escaped(text, &[])
}

/// Escapes control characters in lines whose values have been through [`visible`], here or in another program.
pub fn visible_lines(text: &str) -> String {
    escaped(text, &['\n'])
}

/// Formats an error for standard error. It may contain user input or a server's response, so passwords in URLs and
/// control characters are hidden, as in log lines. Only lines that are indented, as the items of a list are, stay lines.
pub fn complaint(text: impl std::fmt::Display) -> String {
    runtime::without_passwords(&text.to_string()).split("\n  ").map(visible).collect::<Vec<_>>().join("\n  ")
}

/// Prints lines with names from a store. On a terminal control characters are escaped.
pub fn print_names(text: &str) -> Result<()> {
    if io::stdout().is_terminal() { print(&escaped(text, &['\n', '\t'])) } else { print(text) }
}

/// Prints each piece on a line. In a pipe or file the bytes are exact; on a terminal line breaks are escaped.
pub fn print_exactly(lines: impl Iterator<Item = Vec<u8>>) -> Result<()> {
    let is_terminal = io::stdout().is_terminal();
    print_bytes(&lines.flat_map(|line| whole(line, is_terminal)).collect::<Vec<u8>>())
}

fn whole(mut line: Vec<u8>, is_terminal: bool) -> Vec<u8> {
    if is_terminal {
        line = escaped(&String::from_utf8_lossy(&line), &[]).into_bytes();
    }
    line.push(b'\n');
    line
}

fn escaped(text: &str, kept: &[char]) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if runtime::is_unprintable(c) && !kept.contains(&c) { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_no_line_that_looks_like_another_message() {
        assert_eq!(complaint("no pod a\nerror: b:\n  - c"), "no pod a\\nerror: b:\n  - c");
    }

    #[test]
    fn a_value_is_exact_in_a_pipe_and_one_line_on_a_terminal() {
        let value = b"k => a\x1b[2J\nforged => b\xff".to_vec();
        assert_eq!(whole(value.clone(), false), [&value[..], b"\n"].concat());
        assert_eq!(whole(value, true), "k => a\\u{1b}[2J\\nforged => b\u{fffd}\n".as_bytes());
        assert_eq!(escaped("Role a\x07\n\tk\n", &['\n', '\t']), "Role a\\u{7}\n\tk\n");
    }
}

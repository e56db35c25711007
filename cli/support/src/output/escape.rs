//! Prints values from a store: exact for programs, and without control characters on a terminal.

use std::io::{self, IsTerminal};

use anyhow::Result;

use super::{print, print_bytes};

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
        if c.is_control() && !kept.contains(&c) { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_exact_in_a_pipe_and_one_line_on_a_terminal() {
        let value = b"k => a\x1b[2J\nforged => b\xff".to_vec();
        assert_eq!(whole(value.clone(), false), [&value[..], b"\n"].concat());
        assert_eq!(whole(value, true), "k => a\\u{1b}[2J\\nforged => b\u{fffd}\n".as_bytes());
        assert_eq!(escaped("Role a\x07\n\tk\n", &['\n', '\t']), "Role a\\u{7}\n\tk\n");
    }
}

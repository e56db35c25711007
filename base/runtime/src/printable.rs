//! Makes text from outside safe to show within one line.

/// Longer text is cut: an alarm or a status line has to fit on a screen.
const MAX_CHARS: usize = 2000;

/// The text with control characters and changes of direction escaped, and its middle left out if it is too long.
pub fn printable(text: &str) -> String {
    let left_out = text.chars().count().saturating_sub(MAX_CHARS);
    let mut shown = String::new();
    for (at, c) in text.chars().enumerate() {
        if (MAX_CHARS / 2..MAX_CHARS / 2 + left_out).contains(&at) {
            shown.push_str(if at == MAX_CHARS / 2 { "..." } else { "" });
        } else if is_unprintable(c) {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Whether a character can begin a line, control a terminal, or reorder the text around it.
pub fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_on_its_line_and_keeps_both_ends() {
        assert_eq!(printable("é\n\x1b[2J\u{202e}"), "é\\n\\u{1b}[2J\\u{202e}");
        let shown = printable(&format!("key {} is wrong", "x".repeat(100_000)));
        assert!(shown.starts_with("key x") && shown.ends_with("x is wrong") && shown.len() == MAX_CHARS + 3);
    }
}

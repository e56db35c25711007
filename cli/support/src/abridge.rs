//! Shortens texts so that the output fits on one screen.

/// Assumed width of a terminal: most have 80 columns or more.
pub const COLUMNS: usize = 100;

/// Length limit for the description of a state.
pub const REASON: usize = 280;

/// The mark for omitted text.
const GAP: &str = " ... ";

/// Puts the text on one line, and removes its middle if it has more than `limit` characters: messages start with the
/// problem and end with the solution.
pub fn shorten(text: &str, limit: usize) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= limit {
        return text;
    }
    let kept = limit.saturating_sub(GAP.len());
    let (head, tail) = (kept - kept / 3, kept / 3);
    let head: String = chars[..head].iter().collect();
    let tail: String = chars[chars.len() - tail..].iter().collect();
    format!("{}{GAP}{}", head.trim_end(), tail.trim_start())
}

/// The first `limit` lines, the number of omitted ones, and the command that shows them.
pub fn first(lines: Vec<String>, limit: usize, what: &str, command: &str) -> String {
    let more = lines.len().saturating_sub(limit);
    let mut text: String = lines.into_iter().take(limit).map(|line| format!("   {line}\n")).collect();
    if more > 0 {
        text += &format!("   and {more} more {what}: {command}\n");
    }
    text
}

/// The number of lines that a text takes on a terminal.
pub fn rows(text: &str) -> usize {
    text.lines().map(|line| line.chars().count().div_ceil(COLUMNS).max(1)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_what_is_wrong_and_what_to_do() {
        assert_eq!(shorten("short enough", 12), "short enough");
        let long = format!("node b is down: {}; look whether it runs", "10.0.0.1, ".repeat(99));
        let short = shorten(&long, 80);
        assert!(short.starts_with("node b is down: ") && short.ends_with("; look whether it runs"), "{short}");
        assert!(short.chars().count() <= 80, "{short}");
        assert_eq!(shorten("é\né", 9), "é é", "a message is one line");
        assert_eq!(shorten(&"é".repeat(99), 11), "éééé ... éé");
    }

    #[test]
    fn what_is_left_out_is_counted() {
        let lines = || vec!["a".to_owned(), "b".to_owned(), "c".to_owned()];
        assert_eq!(first(lines(), 3, "maps", "x"), "   a\n   b\n   c\n");
        assert_eq!(first(lines(), 1, "maps", "x"), "   a\n   and 2 more maps: x\n");
    }
}

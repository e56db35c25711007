//! Converts YAML that `kubectl` accepts and our parser does not.

/// Replaces tabs after colons by spaces, and removes lines of comments, because the parser accepts only a few in a row.
/// Returns `None` if there are neither.
///
/// Text in blocks (`|`, `>`) is not changed.
pub fn respell(text: &str) -> Option<String> {
    let mut spelled = String::with_capacity(text.len());
    // Lines with more indentation than this belong to a block.
    let mut block: Option<usize> = None;
    let mut is_other = false;
    for line in text.split_inclusive('\n') {
        let content = line.trim();
        let indent = line.len() - line.trim_start_matches(' ').len();
        if block.is_some_and(|block| content.is_empty() || indent > block) {
            spelled.push_str(line);
            continue;
        }
        block = begins_block(content).then_some(indent);
        if content.starts_with('#') {
            spelled.push_str(&line[line.trim_end_matches(['\r', '\n']).len()..]);
            is_other = true;
        } else {
            let before = spelled.len();
            push_spaced(&mut spelled, line);
            is_other |= spelled[before..] != *line;
        }
    }
    is_other.then_some(spelled)
}

/// Whether a line starts a block: `key: |` or `- >-`, also with a comment after it.
fn begins_block(content: &str) -> bool {
    let content = content.split_once(" #").map_or(content, |(content, _)| content).trim_end();
    let last = content.rsplit([' ', '\t']).next().unwrap_or_default();
    let is_indicator = |c: char| matches!(c, '+' | '-') || c.is_ascii_digit();
    matches!(last.as_bytes().first(), Some(b'|' | b'>')) && last[1..].chars().all(is_indicator)
}

/// Replaces tabs after colons by spaces, except in quotes and comments.
fn push_spaced(spelled: &mut String, line: &str) {
    let (mut quote, mut last, mut is_gap) = (None, ' ', false);
    for (index, letter) in line.char_indices() {
        let is_start = matches!(last, ' ' | '\t' | '[' | '{' | ',' | ':');
        match quote {
            Some(open) if letter == open && last != '\\' => quote = None,
            Some(_) => {}
            None if letter == '#' && last.is_whitespace() => return spelled.push_str(&line[index..]),
            None if is_start && matches!(letter, '"' | '\'') => quote = Some(letter),
            None => {}
        }
        is_gap = quote.is_none() && (letter == ':' || is_gap && matches!(letter, ' ' | '\t'));
        spelled.push(if is_gap && letter == '\t' { ' ' } else { letter });
        last = letter;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_not_text_is_respelled() {
        assert_eq!(respell("a: 1\nb: 'x\ty'\n"), None);
        assert_eq!(respell("a:\t1\n- b: \t 2\n"), Some("a: 1\n- b:   2\n".to_owned()));
        assert_eq!(
            respell("a: {b:\t'c:\td', e: it's:\tf} # :\t"),
            Some("a: {b: 'c:\td', e: it's: f} # :\t".to_owned())
        );
        let text = "# x\na: |  # note\n  # kept\n  b:\tkept\n\nc:\t1\r\n";
        assert_eq!(respell(text), Some("\na: |  # note\n  # kept\n  b:\tkept\n\nc: 1\r\n".to_owned()));
    }
}

//! Finds an invitation or a reply in a mail or a chat message.
//!
//! What this takes for the file is checked like any other, and people compare its fingerprint.

/// The files in a text that begin with the line `kind: KIND`. They lose quote marks, indentation, empty lines and the
/// text around them. Lines before a file become empty, so that errors name the lines of a file that was not changed.
pub(super) fn files(text: &str, kind: &str) -> Vec<String> {
    // Mail in HTML keeps indentation with no-break spaces.
    let (text, head) = (text.replace('\u{a0}', " "), format!("kind: {kind}"));
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    let margin = |(at, line): (usize, &&str)| {
        let margin = line.strip_suffix(&head).filter(|margin| margin.chars().all(is_margin))?;
        Some("\n".repeat(at) + &file(&lines[at..], margin))
    };
    // Two are as wrong as more.
    lines.iter().enumerate().filter_map(margin).take(2).collect()
}

/// The file at the start of some lines, each of which has `margin` before it.
fn file(lines: &[&str], margin: &str) -> String {
    let mut kept: Vec<String> = Vec::new();
    for line in lines.iter().filter(|line| !line.chars().all(is_margin)) {
        let own = line.strip_prefix(margin);
        let word = line.trim_start_matches(is_margin);
        match (kept.last_mut(), own) {
            (_, Some(own)) if own.starts_with([' ', '#']) || is_field(own) => kept.push(own.to_owned()),
            // Wrapping has moved a long value to a line of its own.
            (Some(last), _) if !word.contains(' ') && (last.ends_with(':') || last.trim() == "-") => {
                last.extend([" ", word]);
            }
            _ => break,
        }
    }
    kept.join("\n") + "\n"
}

fn is_margin(letter: char) -> bool {
    matches!(letter, '>' | ' ' | '\t')
}

/// Whether a line begins with a key as we write them.
fn is_field(line: &str) -> bool {
    let is_key = |key: &str| key.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    line.split_once(':').is_some_and(|(key, rest)| is_key(key) && (rest.is_empty() || rest.starts_with(' ')))
}

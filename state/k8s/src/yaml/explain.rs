//! Explains errors in YAML in the user's terms, where the cause can be found.

use super::{YamlError, small};

/// Unicode spaces that YAML does not treat as spaces. They come from web pages and word processors.
const SPACES: [(char, &str); 6] = [
    ('\u{a0}', "a no-break space"),
    ('\u{202f}', "a narrow no-break space"),
    ('\u{2003}', "an em space"),
    ('\u{2009}', "a thin space"),
    ('\u{200b}', "a zero-width space"),
    ('\u{3000}', "an ideographic space"),
];

/// Prefix of the parser's messages.
pub(super) const PARSER: &str = "not YAML: ";

/// Finds the cause of an error, and its line.
pub(super) fn explain(text: &str, broken: YamlError) -> YamlError {
    let number = broken.line as usize;
    let line = |number: usize| text.lines().nth(number.wrapping_sub(1)).unwrap_or_default();
    // The parser detects some errors one line later.
    for number in [number, number.saturating_sub(1)] {
        if let Some(why) = odd_space(line(number)) {
            return YamlError { line: small(number), why };
        }
    }
    // Our own messages already tell what to do.
    let Some(said) = broken.why.strip_prefix(PARSER) else { return broken };
    let here = line(number);
    let content = here.trim();
    let why = if here.trim_start_matches(' ').starts_with('\t') {
        "the line is indented with a tab: use spaces".to_owned()
    } else if content.starts_with("```") {
        "a line of ``` is no part of the object: remove it".to_owned()
    } else if ["//", "/*"].iter().any(|mark| text.trim_start().starts_with(mark)) {
        "a comment begins with #, and JSON has none: remove what begins with // or /*".to_owned()
    } else if said.contains("expected ':'") && !content.contains(':') {
        format!("a colon is missing after {content:?}")
    } else if said.contains("mapping values are not allowed") {
        format!("{content:?} has a colon too many, or the line above is not finished: put text with a colon in quotes")
    } else {
        broken.why
    };
    YamlError { line: broken.line, why }
}

/// Reports a Unicode space in a line.
pub(crate) fn odd_space(line: &str) -> Option<String> {
    let line = line.split_once(" #").map_or(line, |(content, _)| content);
    let (letter, name) = SPACES.iter().find(|(letter, _)| line.contains(*letter))?;
    Some(format!("there is {name} (U+{:04X}) here: write an ordinary one", u32::from(*letter)))
}

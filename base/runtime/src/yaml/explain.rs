//! Explains errors in YAML in the user's terms, where the cause can be found.

/// Unicode spaces that YAML does not treat as spaces. They come from web pages and word processors.
const SPACES: [(char, &str); 6] = [
    ('\u{a0}', "a no-break space"),
    ('\u{202f}', "a narrow no-break space"),
    ('\u{2003}', "an em space"),
    ('\u{2009}', "a thin space"),
    ('\u{200b}', "a zero-width space"),
    ('\u{3000}', "an ideographic space"),
];

/// Whether a message may show a line of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quoting {
    /// For manifests.
    Lines,
    /// For files of settings, which hold passwords and tokens.
    Nothing,
}

/// Finds the line and the cause of an error that the parser has reported in line `number`, with the words `said`.
pub fn cause(text: &str, number: usize, said: &str, quoting: Quoting) -> Option<(usize, String)> {
    let here = text.lines().nth(number.wrapping_sub(1)).unwrap_or_default();
    let above = content_above(text, number);
    let named = |word: &str| if quoting == Quoting::Lines { format!("{:?}", here.trim()) } else { word.to_owned() };
    let why = if here.trim_start_matches(' ').starts_with('\t') {
        "the line is indented with a tab: use spaces".to_owned()
    } else if here.trim().starts_with("```") {
        "a line of ``` is no part of the object: remove it".to_owned()
    } else if ["//", "/*"].iter().any(|mark| text.trim_start().starts_with(mark)) {
        "a comment begins with #, and JSON has none: remove what begins with // or /*".to_owned()
    } else if let Some(slip) = slip(text, number) {
        return Some(slip);
    } else if let Some((at, _)) = above.filter(|(_, above)| is_below_a_value(here, above)) {
        format!("the line is indented further than line {at}, which has its value already: begin both in one column")
    } else if let Some((at, _)) = content(text).next().filter(|(_, first)| indent(first) > indent(here)) {
        return Some((at, format!("the line is indented further than line {number}: begin both in one column")));
    } else if said.contains("expected ':'") && !here.contains(':') {
        format!("a colon is missing after {}", named("the key"))
    } else if said.contains("mapping values are not allowed") {
        let line = named("the line");
        format!("{line} has a colon too many, or the line above is not finished: put text with a colon in quotes")
    } else {
        return None;
    };
    Some((number, why))
}

/// Finds an odd or a missing space in a line or the one above, because the parser detects some errors one line later.
pub(super) fn slip(text: &str, number: usize) -> Option<(usize, String)> {
    let here = text.lines().nth(number.wrapping_sub(1)).map(|line| (number, line));
    here.into_iter().chain(content_above(text, number)).find_map(|(number, line)| {
        let is_joined = after_key(line).is_some_and(|rest| rest.starts_with(|c: char| !c.is_whitespace()));
        let joined = || is_joined.then(|| "a space is missing after the colon: write `key: value`".to_owned());
        odd_space(line).or_else(joined).map(|why| (number, why))
    })
}

/// The lines that are neither empty, comments nor markers, with their numbers.
fn content(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_content = |line: &str| !line.is_empty() && !line.starts_with(['#', '%']) && !line.starts_with("---");
    (1..).zip(text.lines()).filter(move |(_, line)| is_content(line.trim_start()))
}

fn content_above(text: &str, number: usize) -> Option<(usize, &str)> {
    content(text).take_while(|(at, _)| *at < number).last()
}

/// Whether a key is indented below a key that has a plain value.
fn is_below_a_value(line: &str, above: &str) -> bool {
    let is_plain = |rest: &str| !rest.is_empty() && !rest.starts_with(['#', '|', '>', '&', '{']);
    indent(line) > indent(above) && after_key(line).is_some() && after_key(above).is_some_and(|it| is_plain(it.trim()))
}

/// What follows the colon, if the line begins with a word and a colon. A URL and an IPv6 address do not count.
fn after_key(line: &str) -> Option<&str> {
    let (key, rest) = line.trim_start_matches(' ').split_once(':')?;
    let is_word = key.starts_with(|c: char| c.is_ascii_alphabetic())
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte));
    let is_longer_key = !rest.starts_with([' ', '\t']) && rest.contains(": ");
    (is_word && !is_longer_key && !rest.starts_with("//") && !rest.starts_with(':')).then_some(rest)
}

fn indent(line: &str) -> usize {
    if line.trim().is_empty() { usize::MAX } else { line.len() - line.trim_start_matches(' ').len() }
}

/// Reports a Unicode space in a line.
pub fn odd_space(line: &str) -> Option<String> {
    let line = line.split_once(" #").map_or(line, |(content, _)| content);
    let (letter, name) = SPACES.iter().find(|(letter, _)| line.contains(*letter))?;
    Some(format!("there is {name} (U+{:04X}) here: write an ordinary one", u32::from(*letter)))
}

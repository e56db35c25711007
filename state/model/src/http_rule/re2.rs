//! Writes out what RE2 reads differently from the crate `regex`, so that an expression has the same meaning and size in both.

/// A count with more is text.
const MAX_DIGITS: usize = 9;

/// A brace that starts no repetition is a letter, as in `/users/{id}`, `\Q...\E` quotes, `\w` is ASCII, and classes do not nest.
pub(super) fn translate(mut text: &str) -> String {
    let mut translated = String::new();
    while !text.is_empty() {
        let (token, mut rest) = first_token(text);
        match token {
            r"\Q" => {
                let quoted;
                (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                translated.push_str(&regex::escape(quoted));
            }
            r"\w" => translated.push_str("[[:word:]]"),
            "{" if !starts_with_count(rest) => translated.push_str(r"\{"),
            "[" => rest = translate_class(rest, &mut translated),
            _ => translated.push_str(token),
        }
        text = rest;
    }
    translated
}

/// Takes what follows the opening bracket, and returns what follows the closing one.
fn translate_class<'a>(text: &'a str, translated: &mut String) -> &'a str {
    let items = text.strip_prefix('^').unwrap_or(text);
    translated.push_str(if items.len() < text.len() { "[^" } else { "[" });
    let mut text = items;
    while !text.is_empty() {
        let (token, mut rest) = first_token(text);
        if token == "]" && text.len() < items.len() {
            translated.push(']');
            return rest;
        }
        if let Some(name) = named_class(text) {
            translated.push_str(name);
            text = &text[name.len()..];
            continue;
        }
        translated.push_str(&as_item(token));
        let is_class = token.strip_prefix('\\').is_some_and(|name| name.starts_with(|it| "dDpPsSwW".contains(it)));
        if let Some(end) = rest.strip_prefix('-').filter(|end| !is_class && !end.is_empty() && !end.starts_with(']')) {
            let last;
            (last, rest) = first_token(end);
            translated.push('-');
            translated.push_str(&as_item(last));
        }
        text = rest;
    }
    text
}

/// In a class, Rust gives a meaning to brackets and to `&&`, `--` and `~~`.
fn as_item(token: &str) -> String {
    match token {
        r"\w" => "[:word:]".to_owned(),
        _ if token.starts_with('\\') => token.to_owned(),
        _ => regex::escape(token),
    }
}

/// Such as `[:alpha:]`, if the text begins with one.
fn named_class(text: &str) -> Option<&str> {
    let name = text.strip_prefix("[:")?;
    let rest =
        name.trim_start_matches('^').trim_start_matches(|it: char| it.is_ascii_lowercase()).strip_prefix(":]")?;
    Some(&text[..text.len() - rest.len()])
}

/// Splits off a letter or an escape sequence.
fn first_token(text: &str) -> (&str, &str) {
    let letters = |count| text.split_at(text.char_indices().nth(count).map_or(text.len(), |(at, _)| at));
    match text.as_bytes() {
        [b'\\', b'p' | b'P' | b'x', b'{', ..] => text.split_at(text.find('}').map_or(text.len(), |brace| brace + 1)),
        [b'\\', b'x', ..] => letters(4),
        [b'\\', b'p' | b'P', ..] => letters(3),
        [b'\\', ..] => letters(2),
        _ => letters(1),
    }
}

/// Whether the text begins with `3}`, `3,}` or `3,5}`.
pub(super) fn starts_with_count(text: &str) -> bool {
    let Some(rest) = after_number(text) else { return false };
    rest.strip_prefix(',').map_or(rest, |most| after_number(most).unwrap_or(most)).starts_with('}')
}

fn after_number(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let digits = text.len() - rest.len();
    (digits == 1 || ((2..=MAX_DIGITS).contains(&digits) && !text.starts_with('0'))).then_some(rest)
}

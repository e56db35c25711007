//! The other ways to write a closed path. An open rule for a shorter one may lead to the same backend, which decodes them.

use model::{HttpPattern, PathMatch};
use percent_encoding::percent_decode_str;

/// With the slashes and single dots that may follow.
const SEPARATOR: &str = r"(?:/|%2[fF]|%5[cC])(?:(?:\.|%2[eE])?(?:/|%2[fF]|%5[cC]))*";
/// Of a longer path, all that begins so is closed.
const MOST_BYTES: usize = 200;

/// How many its other spellings are made of, with one for the end.
pub(super) fn letters(path: &PathMatch) -> usize {
    1 + match path {
        PathMatch::Exact(text) | PathMatch::Prefix(text) => text.len().min(MOST_BYTES),
        PathMatch::Expression(pattern) => pattern.as_str().len().min(MOST_BYTES),
    }
}

/// What ingress-nginx would guard, too.
pub(super) fn others(path: &PathMatch) -> Option<PathMatch> {
    let pattern = match path {
        PathMatch::Prefix(text) if text.is_empty() => return None,
        PathMatch::Exact(text) => format!("{}(;.*)?", loosely(text)),
        PathMatch::Prefix(text) => format!("{}(({SEPARATOR}|;).*)?", loosely(text)),
        // To ingress-nginx these are prefixes.
        PathMatch::Expression(pattern) if is_literal(pattern) => format!("{}.*", loosely(pattern.as_str())),
        PathMatch::Expression(pattern) => format!("(?:{SEPARATOR}\\.?)?(?:{}).*", pattern.as_str()),
    };
    pattern.parse().ok().map(PathMatch::Expression)
}

pub(super) fn is_literal(pattern: &HttpPattern) -> bool {
    pattern.as_str().bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.~@:,=%".contains(&byte))
}

fn loosely(path: &str) -> String {
    let bytes: Vec<u8> = percent_decode_str(path).collect();
    let spelling = |byte: &u8| match byte {
        b'/' => SEPARATOR.to_owned(),
        _ => format!(r"(?:\x{byte:02x}|%{}{})", digit(byte >> 4), digit(byte & 15)),
    };
    let rest = (bytes.len() > MOST_BYTES).then(|| ".*".to_owned());
    bytes.iter().take(MOST_BYTES).map(spelling).chain(rest).collect()
}

/// In either case. The flag for that would cost far more to parse.
fn digit(value: u8) -> String {
    if value < 10 { value.to_string() } else { format!("[{value:x}{value:X}]") }
}

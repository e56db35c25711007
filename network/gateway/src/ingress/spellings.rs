//! The other ways to write a closed path. An open rule for a shorter one may lead to the same backend, which decodes them.

use model::{HttpPattern, PathMatch};
use percent_encoding::percent_decode_str;

/// With the slashes and single dots that may follow.
const SEPARATOR: &str = r"(?:/|%2[fF]|%5[cC])(?:(?:\.|%2[eE])?(?:/|%2[fF]|%5[cC]))*";
/// Of a longer path, all that begins so is closed. Envoy limits the size of an expression.
const MOST_BYTES: usize = 2000;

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
        _ => format!(r"(?:\x{byte:02x}|(?i:%{byte:02x}))"),
    };
    let rest = (bytes.len() > MOST_BYTES).then(|| ".*".to_owned());
    bytes.iter().take(MOST_BYTES).map(spelling).chain(rest).collect()
}

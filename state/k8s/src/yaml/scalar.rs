//! Interprets unquoted scalars.
//!
//! As in YAML 1.2, `yes` and `on` are text, which are booleans in YAML 1.1. Numbers with a leading 0 are text, while
//! YAML 1.1 reads 010 as eight. So a label keeps its spelling, and the error for a field with a number or a boolean
//! quotes the original text.

use serde_json::{Number, Value};

/// Above this limit floating point numbers cannot represent every integer.
const EXACT: f64 = 9_007_199_254_740_992.0;

pub(super) fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ if looks_like_a_number(text) => number(text).unwrap_or_else(|| Value::from(text)),
        _ => Value::from(text),
    }
}

/// Rust also parses `inf`, `nan` and leading zeros, which are text here.
fn looks_like_a_number(text: &str) -> bool {
    let digits = text.trim_start_matches(['-', '+']);
    let mut letters = digits.bytes();
    let (first, second) = (letters.next(), letters.next());
    let starts = first.is_some_and(|byte| byte.is_ascii_digit() || byte == b'.');
    let is_padded = first == Some(b'0') && second.is_some_and(|byte| byte.is_ascii_digit());
    starts && !is_padded && text.len() - digits.len() <= 1
}

fn number(text: &str) -> Option<Value> {
    let text = text.strip_prefix('+').unwrap_or(text);
    if let Ok(number) = text.parse::<i64>() {
        return Some(number.into());
    }
    if let Ok(number) = text.parse::<u64>() {
        return Some(number.into());
    }
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix) {
            return i64::from_str_radix(digits, radix).ok().map(Value::from);
        }
    }
    let number: f64 = text.parse().ok()?;
    whole(number).or_else(|| Number::from_f64(number).map(Value::Number))
}

/// `8080.0` is a valid port: some programs write all numbers like this.
pub(crate) fn whole(number: f64) -> Option<Value> {
    let is_whole = number.fract() == 0.0 && number.abs() < EXACT;
    #[expect(clippy::cast_possible_truncation, reason = "it is whole, and small enough")]
    is_whole.then(|| (number as i64).into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn words_are_what_they_look_like_and_else_text() {
        for (text, expected) in [
            ("8080", json!(8080)),
            ("-1", json!(-1)),
            ("+3", json!(3)),
            ("80.0", json!(80)),
            ("1.5", json!(1.5)),
            ("1e3", json!(1000)),
            ("0x50", json!(80)),
            ("0", json!(0)),
            ("TRUE", json!(true)),
            ("~", json!(null)),
        ] {
            assert_eq!(plain(text), expected, "{text}");
        }
        for text in
            ["010", "yes", "on", "NO", "y", "1_000", "12:30", "2026-01-01", "inf", ".inf", "nan", "-", "+-1", "1.2.3"]
        {
            assert_eq!(plain(text), json!(text));
        }
    }
}

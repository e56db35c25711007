//! Writes YAML with addresses and versions as kubectl writes them, without quotes.

use granit_parser::{Event, Parser, ScalarStyle};
use serde::Serialize;

/// The value as a document.
///
/// # Errors
///
/// When the value has no form in YAML.
pub fn to_string<T: Serialize>(value: &T) -> Result<String, serde_saphyr::ser::Error> {
    let quoted = serde_saphyr::to_string(value)?;
    let (mut text, mut copied) = (String::with_capacity(quoted.len()), 0);
    for (event, span) in Parser::new_from_str(&quoted).map_while(Result::ok) {
        if let Event::Scalar { value, style: ScalarStyle::DoubleQuoted { .. }, .. } = event
            && is_dotted(&value)
            && let Some(place) = span.byte_range()
        {
            text.extend([&quoted[copied..place.start], &value]);
            copied = place.end;
        }
    }
    Ok(text + &quoted[copied..])
}

/// By the letter of YAML 1.1 this is a number, so the library quotes it. No reader takes it for one.
fn is_dotted(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    text.split('.').count() > 2 && text.split('.').all(is_number)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    #[test]
    fn only_what_reads_the_same_loses_its_quotes() {
        let value = BTreeMap::from([("10.0.0.1", ["é", "10.0.0.2", "0.4.0", "1.5", "yes", "a\n\"10.0.0.3\"\n"])]);
        let text = super::to_string(&value).unwrap();
        assert!(text.starts_with("10.0.0.1:\n- é\n- 10.0.0.2\n- 0.4.0\n- \"1.5\"\n- \"yes\"\n"), "{text}");
        let read: BTreeMap<String, Vec<String>> = crate::yaml::from_str(&text).unwrap();
        assert_eq!(read["10.0.0.1"], value["10.0.0.1"]);
    }
}

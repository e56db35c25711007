//! Decodes text files that people write, with or without a byte-order mark (which editors on Windows add).
//!
//! A lone CR becomes LF, so that every reader takes it for the end of a line.

use std::io;
use std::path::Path;

/// Reads a file's text, without its byte-order mark.
///
/// # Errors
///
/// When the file cannot be read, or is not text ([`io::ErrorKind::InvalidData`]).
pub fn read_text(path: &Path) -> io::Result<String> {
    text_of(std::fs::read(path)?)
}

/// Decodes bytes that were already read, like [`read_text`].
///
/// # Errors
///
/// [`io::ErrorKind::InvalidData`] when the bytes are not text.
pub fn text_of(bytes: Vec<u8>) -> io::Result<String> {
    decode(bytes).map_err(|line| {
        io::Error::new(io::ErrorKind::InvalidData, format!("line {line} is not UTF-8: save the file as UTF-8"))
    })
}

/// Decodes bytes that may be partly invalid, for formats whose comments may contain anything. Invalid bytes become
/// U+FFFD, and the second value is then `false`.
pub fn text_with_gaps(bytes: Vec<u8>) -> (String, bool) {
    let lossy = |_| {
        let text = String::from_utf8_lossy(&bytes);
        (without_mark(&text).unwrap_or(&text).to_owned(), false)
    };
    decode(bytes.clone()).map_or_else(lossy, |text| (text, true))
}

/// Decodes UTF-8 or UTF-16. An error is the number of the first line that is not text.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<String, usize> {
    let units = |mark: usize, of: fn([u8; 2]) -> u16| {
        bytes[mark..].chunks(2).map(move |pair| of([pair[0], *pair.get(1).unwrap_or(&0)])).collect::<Vec<_>>()
    };
    let wide = match &bytes[..] {
        [0xff, 0xfe, ..] => Some(units(2, u16::from_le_bytes)),
        [0xfe, 0xff, ..] => Some(units(2, u16::from_be_bytes)),
        // UTF-16 without a byte-order mark. Our formats begin with ASCII letters, so every other byte is zero.
        [1..=u8::MAX, 0, 1..=u8::MAX, 0, ..] => Some(units(0, u16::from_le_bytes)),
        [0, 1..=u8::MAX, 0, 1..=u8::MAX, ..] => Some(units(0, u16::from_be_bytes)),
        _ => None,
    };
    let text = match wide {
        Some(units) => String::from_utf16(&units).map_err(|_| 1_usize)?,
        None => String::from_utf8(bytes).map_err(|error| {
            let good = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            good.iter().filter(|byte| **byte == b'\n').count() + 1
        })?,
    };
    let text = without_mark(&text).map(str::to_owned).unwrap_or(text);
    if !text.contains('\r') {
        return Ok(text);
    }
    Ok(text.split("\r\n").map(|part| part.replace('\r', "\n")).collect::<Vec<_>>().join("\r\n"))
}

/// The text after a byte-order mark, or `None` if there is none.
pub fn without_mark(text: &str) -> Option<&str> {
    text.strip_prefix('\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_are_those_of_editors() {
        assert_eq!(decode(b"\xef\xbb\xbfa: 1".to_vec()).unwrap(), "a: 1");
        assert_eq!(decode(b"\xff\xfea\0:\0".to_vec()).unwrap(), "a:");
        assert_eq!(decode(b"\xfe\xff\0a\0:".to_vec()).unwrap(), "a:");
        assert_eq!(decode(b"a\0:\0\n\0".to_vec()).unwrap(), "a:\n");
        assert_eq!(decode(b"\0a\0:".to_vec()).unwrap(), "a:");
        assert_eq!(decode(b"a\rb\r\nc\r".to_vec()).unwrap(), "a\nb\r\nc\n");
        assert_eq!(decode(b"a: 1\nb: \xfc".to_vec()), Err(2));
        assert_eq!(text_with_gaps(b"# \xfc\na".to_vec()), ("# \u{fffd}\na".to_owned(), false));
    }
}

//! Hides user names and passwords in URLs.
//!
//! People do not percent-encode passwords, so a password may contain a slash, comma or quote, which would end a URL.
//! Therefore everything from `://` to the last `@` before a blank is hidden. Sometimes this also hides part of a path
//! with an `@` in it, which does less harm than showing half a password.

/// Replaces `user:password` in every URL by `REDACTED`.
pub fn without_passwords(text: &str) -> String {
    replace_passwords(text, "REDACTED", &mut |_| {})
}

/// Replaces `user:password` in every URL by `hidden`, and calls `found` with each password.
pub fn replace_passwords(text: &str, hidden: &str, found: &mut dyn FnMut(&str)) -> String {
    let mut clean = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("://") {
        let (before, after) = rest.split_at(at + 3);
        clean.push_str(before);
        let (address, tail) = after.split_at(end(after));
        match address.rsplit_once('@') {
            Some((user, host)) => {
                if let Some((_, password)) = user.split_once(':') {
                    found(password);
                }
                clean.push_str(hidden);
                clean.push('@');
                clean.push_str(host);
            }
            None => clean.push_str(address),
        }
        rest = tail;
    }
    clean + rest
}

/// The latest position at which a URL can end.
fn end(text: &str) -> usize {
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        let next = chars.peek().map(|(_, next)| *next);
        // A quote ends the URL only if a blank or punctuation follows. Otherwise it is part of a password.
        let closes =
            "\"'`<>".contains(c) && next.is_none_or(|next| next.is_whitespace() || ",;:.)]}\"'\\".contains(next));
        if c.is_whitespace() || closes || (",;|".contains(c) && is_address(&text[at + 1..])) {
            return at;
        }
    }
    text.len()
}

/// Whether the text begins with a URL scheme, as the next URL of a list does.
fn is_address(text: &str) -> bool {
    let scheme = text.split_once("://").map_or("", |(scheme, _)| scheme);
    !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+.-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_addresses_are_hidden_whatever_is_in_them() {
        let check = |text: &str, expected: &str| assert_eq!(without_passwords(text), expected, "{text}");
        check("dial http://a:b@c:1/x and d://e", "dial http://REDACTED@c:1/x and d://e");
        check("a@b ://", "a@b ://");
        check("[\"http://a:1\", \"http://u:p@b:1\"]", "[\"http://a:1\", \"http://REDACTED@b:1\"]");
        check("http://a:1,http://u:p@b:1,http://c:1", "http://a:1,http://REDACTED@b:1,http://c:1");
        for password in ["p/w", "p,w", "p?w#x", "p@w", "p'w", "p\"w", "p\\\"w", "p<w>x", "1/2", "p://w", "p:w"] {
            check(&format!("dial http://root:{password}@h:1 now"), "dial http://REDACTED@h:1 now");
        }
        let mut found = Vec::new();
        replace_passwords("http://u:p/w@h", "", &mut |password| found.push(password.to_owned()));
        assert_eq!(found, ["p/w"]);
    }
}

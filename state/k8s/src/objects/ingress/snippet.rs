//! Pieces of nginx's configuration in annotations. Any of its directives may keep clients out, so only known ones count as harmless.

/// By their beginnings. They change headers, paths, sizes and times.
const HARMLESS: [&str; 16] = [
    "add_header",
    "charset",
    "client_",
    "expires",
    "grpc_set_header",
    "gzip",
    "keepalive_",
    "more_",
    "proxy_buffer",
    "proxy_connect_timeout",
    "proxy_hide_header",
    "proxy_read_timeout",
    "proxy_send_timeout",
    "proxy_set_header",
    "rewrite",
    "sub_filter",
];

pub(super) fn may_deny(snippet: &str) -> bool {
    let text = without_quotes_and_comments(snippet);
    let mut directives = text.split([';', '{', '}']).filter_map(|statement| statement.split_whitespace().next());
    directives.any(|name| name.contains("_by_") || !HARMLESS.iter().any(|known| name.starts_with(known)))
}

/// For nginx, both begin only where a word does.
fn without_quotes_and_comments(snippet: &str) -> String {
    let (mut text, mut letters) = (String::new(), snippet.chars());
    while let Some(letter) = letters.next() {
        let begins_word = text.chars().next_back().is_none_or(|last| last.is_whitespace() || ";{}".contains(last));
        match letter {
            '#' if begins_word => drop(letters.find(|it| *it == '\n')),
            '"' | '\'' if begins_word => {
                while let Some(quoted) = letters.next().filter(|it| *it != letter) {
                    if quoted == '\\' {
                        letters.next();
                    }
                }
                text.push_str("quoted ");
            }
            '\\' => text.extend(letters.next().map(|_| '_')),
            _ => text.push(letter),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::may_deny;

    #[test]
    fn only_known_directives_are_harmless() {
        for snippet in [
            "return 444;",
            "deny\tall;",
            "if ($a) { rewrite ^ /login redirect; }",
            "add_header a b#c; deny all;",
            "add_header a it's; \"deny\" all;",
            "rewrite_by_lua_file /a;",
        ] {
            assert!(may_deny(snippet), "{snippet}");
        }
        for snippet in ["", "# deny all;\ngzip on;", r#"more_set_headers "Policy: a 'b'; deny \"; c";"#] {
            assert!(!may_deny(snippet), "{snippet}");
        }
    }
}

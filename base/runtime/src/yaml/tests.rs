use std::collections::BTreeMap;

use serde::de::IgnoredAny;

use super::*;

#[track_caller]
fn refused(text: &str, line: usize, part: &str) {
    let error = from_str::<BTreeMap<String, IgnoredAny>>(text).expect_err("it is refused");
    assert!(error.line == line && error.why.contains(part), "{text:.200?}: {error}");
    assert!(!error.why.contains("secret"), "{error}");
}

/// Each level stands for ten of the level before.
fn levels(first: &str, count: usize) -> String {
    let level = |at: usize| format!("a{at}: &a{at} [{}]\n", vec![format!("*a{}", at - 1); 10].join(", "));
    format!("a0: &a0 {first}\n{}", (1..=count).map(level).collect::<String>())
}

#[test]
fn slips_are_named_in_plain_words_and_no_value_is_quoted() {
    refused("a: 1\n b: secret\n", 2, "indented further than line 1");
    refused("a: \"1\"\n\n# note\n  b: secret\n", 4, "indented further than line 1");
    refused(" a: 1\nb: secret\n", 1, "indented further than line 2");
    refused("a: 1\nb:secret\nc: 2\n", 2, "a space is missing after the colon");
    refused("a:secret\n# note\nb: 2\n", 1, "a space is missing after the colon");
    refused("a:secret\n", 1, "a space is missing after the colon");
    refused("a: 1\nb secret\nc: 2\n", 2, "a colon is missing");
    refused("a: 1\nb:\u{a0}secret\nc: 2\n", 2, "a no-break space (U+00A0)");
    refused("a:\n\t- secret\n", 2, "indented with a tab");
}

#[test]
fn tabs_after_colons_and_long_comments_are_read() {
    let text = format!("a:\tx\nb:\n{}  y\n", "  # note\n".repeat(99));
    let read: BTreeMap<String, String> = from_str(&text).unwrap();
    assert_eq!((&*read["a"], &*read["b"]), ("x", "y"));
}

#[test]
fn aliases_are_limited_by_what_they_stand_for() {
    refused(&levels(&"x".repeat(10_000), 5), 4, "more than 16 MiB");
    refused(&levels("''", 12), 7, "more than 16 MiB");
    let nested = format!("a: {}{}{}", "&a [".repeat(60), "x".repeat(300_000), "]".repeat(60));
    refused(&nested, 1, "more than 16 MiB");
    let deep = |inner: &str| format!("{}{inner}{}", "[".repeat(100), "]".repeat(100));
    refused(&format!("a: &a {}\nb: {}\n", deep("x"), deep("*a")), 2, "128 levels");
    check(&format!("a: &a {{b: c}}\nd: [{}]\n", "*a, ".repeat(10_000))).unwrap();
}

#[test]
fn documents_share_the_limit_of_their_file() {
    let (mut aliases, text) = (Aliases::default(), levels(&"x".repeat(3_000), 3));
    assert_eq!([(); 3].map(|()| aliases.count(&text).is_ok()), [true, true, false]);
    assert!(aliases.count("a: &a 1\nb: *a\n").is_ok(), "what was refused does not count");
    assert!(check(&[&*text; 3].join("---\n")).is_err());
}

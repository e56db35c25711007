//! The examples of `docs/policy.md`, given to the parser that agents use.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use k8s::{ParseOptions, Text, Verdict};

const PAGE: &str = include_str!("../../../docs/policy.md");

/// The blocks of code: their language and text.
fn blocks() -> Vec<(&'static str, &'static str)> {
    let inside = PAGE.split("\n```").skip(1).step_by(2);
    inside.map(|block| block.split_once('\n').unwrap()).collect()
}

/// What an agent refuses of a file with this text, a line for each.
fn refusals(text: &str) -> Vec<String> {
    let options = ParseOptions { serves_outside: false, ..ParseOptions::new("east") };
    let file = "policy.yaml".into();
    let reading = k8s::read(&file, &Text { text: text.to_owned(), is_whole: true });
    assert!(reading.unreadable.is_empty(), "{text}");
    let refusal = |document: &k8s::Document| match k8s::parse(document, &options) {
        (Some(key), Verdict::Refused(why)) => Some(format!("{file}:{}: {key}: {why}", document.line_of(&why.path))),
        (_, Verdict::Taken(..)) => None,
        other => panic!("{text}: {other:?}"),
    };
    reading.documents.iter().filter_map(refusal).collect()
}

/// A reader who copies an example gets the policy, or exactly the refusal that stands below it.
#[test]
fn every_example_does_what_the_page_says() {
    let blocks = blocks();
    let (mut accepted, mut refused) = (0, 0);
    for (at, (language, text)) in blocks.iter().enumerate() {
        if *language != "yaml" {
            continue;
        }
        let expected = blocks.get(at + 1).filter(|(language, _)| *language == "text").map_or("", |(_, text)| text);
        assert_eq!(refusals(text).join("\n"), expected, "{text}");
        if expected.is_empty() { accepted += 1 } else { refused += 1 }
    }
    assert!(accepted >= 4 && refused >= 2, "{accepted} accepted, {refused} refused");
}

/// A field that becomes supported must leave the page's list.
#[test]
fn every_field_that_is_called_not_enforced_is_missing() {
    let table = PAGE.split_once("### What is not enforced").unwrap().1.split_once("Other rules").unwrap().0;
    for (name, element) in [
        ("authentication", "authentication: {mode: required}".to_owned()),
        ("toGroups", "toGroups: [{aws: {}}]".to_owned()),
    ] {
        let head = "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: p}\n";
        let text = format!("{head}spec: {{endpointSelector: {{}}, egress: [{{{element}}}]}}\n");
        let reading = k8s::read(&"p.yaml".into(), &Text { text, is_whole: true });
        let Verdict::Taken(object, _) = k8s::parse(&reading.documents[0], &ParseOptions::new("east")).1 else {
            panic!("{name}")
        };
        let k8s::Object::Policy(rules) = *object else { panic!("{name}") };
        assert!(rules[0].missing[0].path.contains(name) && table.contains(&format!("`{name}`")), "{name}");
    }
}

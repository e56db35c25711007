//! The examples of `docs/policy.md`, given to the parser that agents use.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use k8s::{ParseOptions, Text, Verdict};

const PAGE: &str = include_str!("../../docs/policy.md");

/// The blocks of code: their language and text.
fn blocks() -> Vec<(&'static str, &'static str)> {
    let inside = PAGE.split("\n```").skip(1).step_by(2);
    inside.map(|block| block.split_once('\n').unwrap()).collect()
}

/// What an agent refuses of a file with this text, a line for each.
fn refusals(text: &str) -> Vec<String> {
    let options = ParseOptions {
        cluster: "east".into(),
        default_local_cluster: true,
        families: model::Families { ipv4: true, ipv6: true },
        derive_services: false,
        serves_outside: false,
        policy: k8s::PolicyOptions::default(),
    };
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

/// Fields that the page lists as refused are; one that becomes supported must leave the list.
#[test]
fn every_field_that_is_called_refused_is() {
    let list = PAGE.split_once("Refused by name: ").unwrap().1.split_once("port names").unwrap().0;
    let names: Vec<_> = list.split('`').skip(1).step_by(2).collect();
    assert!(names.len() > 10, "{names:?}");
    for name in names {
        let spec = |place: &str| {
            let head = "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: p, namespace: demo}\n";
            refusals(&format!("{head}spec: {{endpointSelector: {{}}, {place}}}\n"))
        };
        for place in [
            format!("{name}: [{{}}]"),
            format!("ingress: [{{{name}: [{{}}]}}]"),
            format!("egress: [{{{name}: [{{}}]}}]"),
            format!("egress: [{{toCIDRSet: [{{{name}: a}}]}}]"),
        ] {
            assert_eq!(spec(&place).len(), 1, "{place} is accepted");
        }
    }
}

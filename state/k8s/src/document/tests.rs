use super::*;

fn reading(text: &str) -> Reading {
    read(&"f.yaml".into(), &Text { text: text.to_owned(), is_whole: true })
}

/// The objects by line and name, and what cannot be read.
#[track_caller]
fn check(text: &str, expected: &[(u32, &str)], unreadable: &[u32]) {
    let reading = reading(text);
    let name = |document: &Document| document.value["n"].as_str().unwrap_or_default().to_owned();
    let found: Vec<_> = reading.documents.iter().map(|document| (document.line, name(document))).collect();
    let expected: Vec<_> = expected.iter().map(|(line, name)| (*line, (*name).to_owned())).collect();
    assert_eq!(found, expected, "{text:?}");
    assert_eq!(reading.unreadable.iter().map(|one| one.line).collect::<Vec<_>>(), unreadable, "{text:?}");
}

#[test]
fn objects_are_parted_in_every_way_that_people_use() {
    check("# head\n---\nn: a\n---\n\n---\nn: b\n", &[(3, "a"), (7, "b")], &[]);
    check("n: a\n...\nn: b\n", &[(1, "a"), (3, "b")], &[]);
    check("n: a\n---\t# note\nn: b\n", &[(1, "a"), (3, "b")], &[]);
    check("--- {n: a}\n--- {n: b}\n", &[(1, "a"), (2, "b")], &[]);
    check("%YAML 1.2\n---\nn: a\n", &[(3, "a")], &[]);
    check("n: a\r\n---\r\nn: b\r\n", &[(1, "a"), (3, "b")], &[]);
    check("{\"n\": \"a\"}\n{\"n\": \"b\"}\n---\n{\"n\": \"c\"}", &[(1, "a"), (2, "b"), (4, "c")], &[]);
    check("n: a\r---\rn: b\r", &[(1, "a"), (3, "b")], &[]);
    check("n: a\n----\n", &[], &[2]);
}

#[test]
fn what_cannot_be_read_costs_nothing_else() {
    check("n: a\n---\nn: b\nx\n---\nn: c\n", &[(1, "a"), (6, "c")], &[4]);
    check("{\"n\": \"a\"}\n{\"n\": \"b\"}}\n", &[(1, "a")], &[2]);
}

#[test]
fn items_of_lists_are_objects_with_lines_of_their_own() {
    let text = "kind: List\napiVersion: v1\nitems:\n- n: a\n  x:\n    y: 1\n- n: b\n";
    check(text, &[(4, "a"), (7, "b")], &[]);
    assert_eq!(reading(text).documents[0].line_of("x.y"), 6);
    let typed = reading("kind: ServiceList\napiVersion: v1\nitems: [{n: a}, {n: b, kind: Other}]\n");
    let kinds: Vec<_> = typed.documents.iter().map(|one| one.value["kind"].as_str().unwrap().to_owned()).collect();
    assert_eq!(kinds, ["Service", "Other"]);
    assert!(reading("kind: List\napiVersion: v1\nitems:\n").documents.is_empty());
}

#[test]
fn fields_of_a_later_json_object_are_found_in_that_object() {
    let found = reading("{\"a\": 1,\n\"b\": 1}\n{\"a\": 2,\n\"b\": 2}\n");
    assert_eq!(found.documents.iter().map(|one| one.line_of("b")).collect::<Vec<_>>(), [2, 4]);
}

/// 10 KB of aliases took gigabytes, and ended the agent at every start.
#[test]
fn the_documents_of_a_file_share_one_limit_for_aliases() {
    let document = format!("n: a\nx: &x {}\ny: [{}]\n---\n", "x".repeat(10_000), "*x, ".repeat(700));
    check(&(document.repeat(3) + "n: b\n"), &[(1, "a"), (5, "a"), (13, "b")], &[11]);
}

#[test]
fn a_file_of_comments_is_not_blank() {
    assert!(reading("\n---\n \n").is_blank && reading("").is_blank);
    assert!(!reading("# policy: off for now\n").is_blank);
}

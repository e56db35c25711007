use serde_json::json;

use super::*;

#[track_caller]
fn check(text: &str, expected: Value) {
    assert_eq!(value(text, 1, true, &mut Aliases::default()), Ok(expected), "{text:?}");
}

#[track_caller]
fn refused(text: &str, line: u32, part: &str) {
    let broken = value(text, 1, true, &mut Aliases::default()).expect_err("it is no YAML");
    assert!(broken.line == line && broken.why.contains(part), "{text:?}: {broken:?}");
}

#[test]
fn documents_are_read_as_kubectl_reads_them() {
    check("a:\t1\nb: \t[x,\ty]\n", json!({"a": 1, "b": ["x", "y"]}));
    check(&format!("a:\n{}  b: 1\n", "  # note\n".repeat(99)), json!({"a": {"b": 1}}));
    check(
        "a: &x {p: 1, q: 2}\nb:\n  <<: *x\n  q: 3\nc: *x\n",
        json!({"a": {"p": 1, "q": 2}, "b": {"p": 1, "q": 3}, "c": {"p": 1, "q": 2}}),
    );
    check("a: !!str 80\n\"b\": '1'\n3: |\n  x\n  y\n", json!({"a": "80", "b": "1", "3": "x\ny\n"}));
    check("# nothing\n", Value::Null);
}

#[test]
fn faults_are_named_by_line_with_what_to_do() {
    refused("a: 1\nb\nc: 2\n", 2, "a colon is missing after \"b\"");
    refused("a:\n\tb: 1\n", 2, "indented with a tab");
    refused("a: 1\nkind:\u{a0}Pod\nb: 1\n", 2, "a no-break space (U+00A0)");
    refused("a: 1\nb: 2\na: 3\n", 3, "a stands in line 1 already");
    refused("kind: A\nx: 1\nkind: B\n", 3, "a second object begins here");
    refused("a:\n- c: 1\n- b: 1\n  b: 2\n", 4, "b stands in line 3 already");
    refused("a: b: c\n", 1, "colon too many");
    refused("```yaml\na: 1\n```\n", 1, "a line of ``` is no part");
    refused("// note\n{\"a\": 1}\n", 2, "JSON has none");
    refused("a: [1\n", 1, "not YAML");
    let broken = value("a: \u{fffd}\n", 1, false, &mut Aliases::default()).unwrap_err();
    assert!(broken.why.contains("save the file as UTF-8"), "{broken:?}");
    assert!(value("a: 1 # \u{fffd}\n", 1, false, &mut Aliases::default()).is_ok(), "a comment may hold anything");
}

#[test]
fn a_few_lines_cannot_mean_billions_of_values() {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let last = level - 1;
        text += &format!("a{level}: &a{level} [{}]\n", vec![format!("*a{last}"); 10].join(", "));
    }
    refused(&text, 6, "more than 16 MiB");
    refused(&"- ".repeat(200), 1, "128 levels");
}

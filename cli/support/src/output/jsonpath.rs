//! `-o jsonpath=TEMPLATE`, in the form of Kubernetes' tools: text, and paths in braces.
//!
//! ```text
//!   {.status.state}   {[*].id}   {range [*]}{.id}{"\n"}{end}   {[?(@.id==7)].status}   {..labels}
//! ```
//! A path without a match is no error and prints nothing. Several values are separated by blanks.

mod parse;

use serde_json::Value;

use self::parse::{Node, Step};

/// Renders a template for a value.
///
/// # Errors
///
/// If the template is invalid, with the position.
pub(super) fn render(template: &str, value: &Value) -> Result<String, String> {
    let nodes = parse::template(template)?;
    let mut text = String::new();
    write(&nodes, value, value, &mut text);
    Ok(text)
}

/// Checks a template.
///
/// # Errors
///
/// As [`render`].
pub(super) fn check(template: &str) -> Result<(), String> {
    parse::template(template).map(drop)
}

fn write(nodes: &[Node], root: &Value, current: &Value, text: &mut String) {
    for node in nodes {
        match node {
            Node::Text(plain) => text.push_str(plain),
            Node::Path(steps) => {
                let found: Vec<String> = follow(steps, root, current).into_iter().map(shown).collect();
                text.push_str(&found.join(" "));
            }
            Node::Range(steps, body) => {
                for found in follow(steps, root, current) {
                    write(body, root, found, text);
                }
            }
        }
    }
}

/// Writes strings without quotes, everything else as JSON.
fn shown(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn follow<'a>(steps: &[Step], root: &'a Value, current: &'a Value) -> Vec<&'a Value> {
    let mut found = vec![current];
    for step in steps {
        found = found.into_iter().flat_map(|value| next(step, root, value)).collect();
    }
    found
}

fn next<'a>(step: &Step, root: &'a Value, value: &'a Value) -> Vec<&'a Value> {
    match step {
        Step::Root => vec![root],
        Step::Field(name) => value.get(name).into_iter().collect(),
        Step::Every => children(value),
        Step::Deep(name) => {
            let mut found: Vec<&Value> = value.get(name).into_iter().collect();
            found.extend(children(value).into_iter().flat_map(|child| next(step, root, child)));
            found
        }
        Step::Slice(from, to) => {
            let Some(items) = value.as_array() else { return Vec::new() };
            let place = |at: i64| usize::try_from(if at < 0 { at + items.len() as i64 } else { at }).unwrap_or(0);
            let to = to.map_or(items.len(), place).min(items.len());
            items.get(place(*from)..to).unwrap_or_default().iter().collect()
        }
        Step::Filter { path, test } => {
            let fits = |item: &&Value| {
                let found = follow(path, root, item);
                let Some((equal, wanted)) = test else { return !found.is_empty() };
                found.first().is_some_and(|found| (shown(found) == *wanted) == *equal)
            };
            children(value).into_iter().filter(fits).collect()
        }
    }
}

fn children(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(items) => items.iter().collect(),
        Value::Object(fields) => fields.values().collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn templates_print_what_they_point_at() {
        let value = json!([
            {"id": 7, "status": {"state": "ready", "labels": ["k8s:app=web", "k8s:tier=db"], "a.b": 1}},
            {"id": 8, "status": {"state": "waiting", "labels": []}}
        ]);
        for (template, expected) in [
            ("{[0].id}", "7"),
            ("{[-1].id}", "8"),
            ("{[*].id}", "7 8"),
            ("{$[*]['id']}", "7 8"),
            ("{[0].status.labels[0:1]}", "k8s:app=web"),
            ("{[0].status.labels[1:]}", "k8s:tier=db"),
            ("{[0].status.a\\.b}{[0].status['a.b']}", "11"),
            ("{[0].nothing.there}", ""),
            ("{range [*]}{.id} is {.status.state}{\"\\n\"}{end}", "7 is ready\n8 is waiting\n"),
            ("{[?(@.id==8)].status.state}", "waiting"),
            ("{[?(@.status.state!=\"ready\")].id}", "8"),
            ("{..state}", "ready waiting"),
            ("{[1].status.labels}", "[]"),
            ("plain", "plain"),
        ] {
            assert_eq!(render(template, &value).as_deref(), Ok(expected), "{template}");
        }
        for bad in ["{.id", "{range [*]}{.id}", "{end}", "{[x]}", "{[?(@.id~1)]}", "{['id}", "}"] {
            assert!(render(bad, &value).is_err(), "{bad}");
        }
    }
}

//! Parses a template.

/// A piece of a template.
#[derive(Debug, PartialEq)]
pub(super) enum Node {
    Text(String),
    Path(Vec<Step>),
    /// A range: repeated for each value that the path selects.
    Range(Vec<Step>, Vec<Node>),
}

/// A step of a path.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Root,
    Field(String),
    Every,
    /// The field at any depth.
    Deep(String),
    /// A slice: start and end. Negative numbers count from the end.
    Slice(i64, Option<i64>),
    /// A filter: items where the path selects this value, or does not. Without a comparison: items where it selects any
    /// value.
    Filter {
        path: Vec<Step>,
        test: Option<(bool, String)>,
    },
}

pub(super) fn template(text: &str) -> Result<Vec<Node>, String> {
    let mut rest = text;
    nodes(&mut rest, false)
}

/// Parses up to the end of the text, or to the `{end}` of a range.
fn nodes(rest: &mut &str, within: bool) -> Result<Vec<Node>, String> {
    let mut nodes = Vec::new();
    loop {
        let plain = rest.find(['{', '}']).unwrap_or(rest.len());
        if plain > 0 {
            nodes.push(Node::Text(rest[..plain].to_owned()));
        }
        *rest = &rest[plain..];
        if rest.is_empty() {
            return if within { Err("{range} without {end}".to_owned()) } else { Ok(nodes) };
        }
        let inner = rest.strip_prefix('{').ok_or("a } without {")?;
        let end = closing(inner).ok_or_else(|| format!("{rest:?} has no closing }}"))?;
        let word = inner[..end].trim();
        *rest = &inner[end + 1..];
        if word == "end" {
            return if within { Ok(nodes) } else { Err("{end} without {range}".to_owned()) };
        }
        nodes.push(if let Some(path) = word.strip_prefix("range ") {
            Node::Range(steps(path.trim())?, self::nodes(rest, true)?)
        } else if let Some(quoted) = quoted(word) {
            Node::Text(quoted)
        } else {
            Node::Path(steps(word)?)
        });
    }
}

/// Finds the closing brace, ignoring quoted ones.
fn closing(text: &str) -> Option<usize> {
    let mut quote = None;
    for (at, c) in text.char_indices() {
        match quote {
            Some(open) if c == open => quote = None,
            Some(_) => {}
            None if c == '\'' || c == '"' => quote = Some(c),
            None if c == '}' => return Some(at),
            None => {}
        }
    }
    None
}

/// Parses a quoted text with escapes.
fn quoted(text: &str) -> Option<String> {
    let inner = ['"', '\''].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote))?;
    Some(inner.replace("\\n", "\n").replace("\\t", "\t").replace("\\\"", "\""))
}

fn steps(text: &str) -> Result<Vec<Step>, String> {
    let mut rest = text.strip_prefix('@').unwrap_or(text);
    let mut steps = Vec::new();
    if let Some(behind) = rest.strip_prefix('$') {
        steps.push(Step::Root);
        rest = behind;
    }
    while !rest.is_empty() {
        if let Some(inner) = rest.strip_prefix('[') {
            let end = bracket(inner).ok_or_else(|| format!("{text:?} has no closing ]"))?;
            steps.push(index(&inner[..end])?);
            rest = &inner[end + 1..];
            continue;
        }
        let (deep, name) = match rest.strip_prefix("..") {
            Some(name) => (true, name),
            None => (false, rest.strip_prefix('.').unwrap_or(rest)),
        };
        let (name, behind) = field(name);
        match name.as_str() {
            // A single dot is the current value.
            "" if behind.is_empty() && !deep => {}
            "" if deep || !behind.starts_with('[') => return Err(format!("{text:?} lacks a name")),
            "" => {}
            "*" => steps.push(Step::Every),
            _ if deep => steps.push(Step::Deep(name)),
            _ => steps.push(Step::Field(name)),
        }
        rest = behind;
    }
    Ok(steps)
}

/// Splits off a field name, in which dots are escaped by a backslash.
fn field(text: &str) -> (String, &str) {
    let (mut name, mut escaped) = (String::new(), false);
    for (at, c) in text.char_indices() {
        match c {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            '.' | '[' if !escaped => return (name, &text[at..]),
            _ => name.push(c),
        }
        escaped = false;
    }
    (name, "")
}

/// Finds the closing bracket, ignoring nested and quoted ones.
fn bracket(text: &str) -> Option<usize> {
    let (mut depth, mut quote) = (0, None);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '[') => depth += 1,
            (None, ']') if depth == 0 => return Some(at),
            (None, ']') => depth -= 1,
            _ => {}
        }
    }
    None
}

fn index(text: &str) -> Result<Step, String> {
    let wrong = || format!("[{text}] is none of [*], [0], [1:3], ['name'], [?(@.name==\"value\")]");
    let text = text.trim();
    if let Some(condition) = text.strip_prefix("?(").and_then(|rest| rest.strip_suffix(')')) {
        return filter(condition).ok_or_else(wrong);
    }
    if text == "*" {
        return Ok(Step::Every);
    }
    if let Some(name) = quoted(text) {
        return Ok(Step::Field(name));
    }
    let number = |text: &str| text.trim().parse::<i64>().map_err(|_| wrong());
    match text.split_once(':') {
        Some((from, to)) => {
            let from = if from.trim().is_empty() { 0 } else { number(from)? };
            Ok(Step::Slice(from, if to.trim().is_empty() { None } else { Some(number(to)?) }))
        }
        None => {
            let at = number(text)?;
            Ok(Step::Slice(at, if at == -1 { None } else { Some(at + 1) }))
        }
    }
}

/// Parses a filter: `@.name`, `@.name==value` or `@.name!=value`.
fn filter(text: &str) -> Option<Step> {
    let (path, test) = match (text.split_once("=="), text.split_once("!=")) {
        (Some((path, value)), _) => (path, Some((true, value))),
        (_, Some((path, value))) => (path, Some((false, value))),
        _ if text.contains(['<', '>', '=', '~']) => return None,
        _ => (text, None),
    };
    let test = test.map(|(equal, value)| (equal, quoted(value.trim()).unwrap_or_else(|| value.trim().to_owned())));
    Some(Step::Filter { path: steps(path.trim()).ok()?, test })
}

//! Finds the line of a field.

use granit_parser::{Event, Parser};

use super::small;

/// An open list or mapping, with the wanted key and the last key that was read.
struct Level {
    /// Whether all its parents are on the path.
    is_on_path: bool,
    /// The index of the next item; `None` in a mapping.
    index: Option<usize>,
    key: Option<String>,
}

/// The line of a field by its path (`spec.ingress[0].fromEndpoints`), or of its nearest existing parent.
///
/// This parses the document again, and is used only for messages. So values need not store their lines.
pub(crate) fn line_of(text: &str, path: &str) -> Option<u32> {
    let wanted = steps(path);
    let (mut levels, mut best): (Vec<Level>, Option<(usize, u32)>) = (Vec::new(), None);
    for next in Parser::new_from_str(text) {
        let Ok((event, span)) = next else { break };
        let line = small(span.start.line());
        let depth = levels.len();
        let mut found = |is_on_path: bool, depth: usize| {
            if is_on_path && best.is_none_or(|(deepest, _)| depth > deepest) {
                best = Some((depth, line));
            }
        };
        let is_value =
            matches!(event, Event::Scalar(..) | Event::Alias(_) | Event::SequenceStart(..) | Event::MappingStart(..));
        // Whether the value matches the path at this depth.
        let mut is_on_path = levels.is_empty();
        if let Some(level) = levels.last_mut().filter(|_| is_value) {
            let step = match (&mut level.index, level.key.take()) {
                (Some(index), _) => {
                    *index += 1;
                    format!("{}", *index - 1)
                }
                (None, Some(key)) => key,
                (None, None) => {
                    if let Event::Scalar(key, ..) = &event {
                        found(level.is_on_path && wanted.get(depth - 1).is_some_and(|step| step == key), depth);
                        level.key = Some(key.clone().into_owned());
                    }
                    continue;
                }
            };
            is_on_path = level.is_on_path && wanted.get(depth - 1) == Some(&step);
        }
        match event {
            Event::SequenceStart(..) | Event::MappingStart(..) => {
                found(is_on_path, depth);
                let index = matches!(event, Event::SequenceStart(..)).then_some(0);
                levels.push(Level { is_on_path, index, key: None });
            }
            Event::Scalar(..) | Event::Alias(_) => found(is_on_path, depth),
            Event::SequenceEnd | Event::MappingEnd => drop(levels.pop()),
            _ => {}
        }
    }
    best.map(|(_, line)| line)
}

/// Splits `a.b[0]["c.d"]` into a, b, 0, c.d.
fn steps(path: &str) -> Vec<String> {
    let (mut steps, mut rest) = (Vec::new(), path);
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix("[\"") {
            let (step, after) = quoted.split_once("\"]").unwrap_or((quoted, ""));
            steps.push(step.to_owned());
            rest = after;
        } else {
            rest = rest.trim_start_matches(['.', '[', ']']);
            let end = rest.find(['.', '[', ']']).unwrap_or(rest.len());
            steps.push(rest[..end].to_owned());
            rest = &rest[end..];
        }
        rest = rest.trim_start_matches([']', '.']);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_by_their_paths() {
        let text = "apiVersion: v1\nmetadata:\n  labels:\n    a.b/c: x\nspec:\n  ingress:\n  - a: 1\n  - b: 2\n    c: [1, 2]\n";
        for (path, line) in [
            ("apiVersion", 1),
            ("metadata.labels[\"a.b/c\"]", 4),
            ("spec.ingress[0].a", 7),
            ("spec.ingress[1].b", 8),
            ("spec.ingress[1].c[1]", 9),
            ("spec.ingress[1].missing", 8),
            ("spec.missing", 5),
            ("", 1),
        ] {
            assert_eq!(line_of(text, path), Some(line), "{path}");
        }
        assert_eq!(line_of("", "spec"), None);
    }
}

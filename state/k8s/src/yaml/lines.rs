//! Finds the line of a field.

use std::collections::HashMap;

use granit_parser::{Event, Parser};

use super::small;

/// The lines of all fields and items of a document.
///
/// This parses the document again, and is needed only for lists and messages. So values need not store their lines.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    /// By the number of the value; the whole document has 0.
    lines: Vec<u32>,
    /// The number of a value, by that of its parent and its key or index.
    children: HashMap<(usize, String), usize>,
}

/// An open list or mapping.
struct Level {
    number: usize,
    /// The index of the next item; `None` in a mapping.
    index: Option<usize>,
    /// The number of the value whose key was read last.
    keyed: Option<usize>,
}

impl Lines {
    /// Reads a document up to its first error.
    pub(crate) fn of(text: &str) -> Self {
        let (mut all, mut levels) = (Self::default(), Vec::<Level>::new());
        for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
            let line = small(span.start.line());
            let (key, index) = match &event {
                Event::Scalar { value, .. } => (&**value, None),
                Event::Alias { .. } | Event::MappingStart { .. } => ("", None),
                Event::SequenceStart { .. } => ("", Some(0)),
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    levels.pop();
                    continue;
                }
                _ => continue,
            };
            let number = match levels.last_mut() {
                None => all.add(None, line),
                Some(Level { number, index: Some(index), .. }) => {
                    *index += 1;
                    all.add(Some((*number, (*index - 1).to_string())), line)
                }
                Some(Level { number, keyed, .. }) => match keyed.take() {
                    Some(value) => value,
                    None => *keyed.insert(all.add(Some((*number, key.to_owned())), line)),
                },
            };
            if matches!(event, Event::SequenceStart { .. } | Event::MappingStart { .. }) {
                levels.push(Level { number, index, keyed: None });
            }
        }
        all
    }

    /// The line of a field by its path (`spec.ingress[0].fromEndpoints`), or of its nearest existing parent.
    pub(crate) fn find(&self, path: &str) -> Option<u32> {
        let mut number = 0;
        for step in steps(path) {
            let Some(child) = self.children.get(&(number, step)) else { break };
            number = *child;
        }
        self.lines.get(number).copied()
    }

    /// Of two equal keys, the first is found.
    fn add(&mut self, place: Option<(usize, String)>, line: u32) -> usize {
        let number = self.lines.len();
        self.lines.push(line);
        if let Some(place) = place {
            self.children.entry(place).or_insert(number);
        }
        number
    }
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
            assert_eq!(Lines::of(text).find(path), Some(line), "{path}");
        }
        assert_eq!(Lines::of("").find("spec"), None);
    }
}

//! Builds a value from parser events. The caller has counted the aliases.

use std::collections::HashMap;

use granit_parser::{Event, Parser, ScalarStyle, Tag};
use runtime::yaml::MAX_DEPTH;
use serde_json::{Map, Value};

use super::scalar::plain;
use super::{Lines, YamlError, small};

/// The merge key: its value is merged into the mapping.
const MERGE: &str = "<<";

/// An incomplete list or mapping.
struct Open {
    anchor: usize,
    node: Node,
}

enum Node {
    List(Vec<Value>),
    Map { map: Map<String, Value>, key: Option<(String, u32)>, merged: Vec<Value> },
}

#[derive(Default)]
struct Composer {
    /// The line in which the text begins, for lines in messages.
    first: u32,
    open: Vec<Open>,
    anchors: HashMap<usize, Value>,
    root: Value,
}

pub(super) fn compose(text: &str, first: u32, is_whole: bool) -> Result<Value, YamlError> {
    let mut composer = Composer { first, ..Composer::default() };
    for next in Parser::new_from_str(text) {
        let (event, span) = next.map_err(runtime::yaml::Error::from)?;
        let line = span.start.line();
        let scalar = |value: &str, style, tag: Option<&Tag>| match style {
            _ if !is_whole && value.contains(char::REPLACEMENT_CHARACTER) => {
                Err(broken(line, "a letter here is not UTF-8: save the file as UTF-8"))
            }
            ScalarStyle::Plain { .. } if tag.is_none_or(|tag| tag.suffix() != "str") => Ok(plain(value)),
            _ => Ok(Value::from(value)),
        };
        match event {
            Event::Scalar { value, style, anchor_id: anchor, tag, .. } if composer.expects_key() => {
                // A key is always text.
                scalar(&value, style, tag.as_deref())?;
                composer.remember(anchor, &Value::from(&*value));
                composer.key(text, value.into_owned(), small(line))?;
            }
            Event::Scalar { value, style, anchor_id: anchor, tag, .. } => {
                let value = scalar(&value, style, tag.as_deref())?;
                composer.remember(anchor, &value);
                composer.add(value);
            }
            Event::Alias { anchor_id: anchor, .. } => {
                let value = composer.anchors.get(&anchor).cloned().unwrap_or_default();
                match (composer.expects_key(), value) {
                    (true, Value::String(key)) => composer.key(text, key, small(line))?,
                    (true, _) => return Err(broken(line, "an alias for a list or a number cannot be a key")),
                    (false, value) => composer.add(value),
                }
            }
            Event::SequenceStart { anchor_id: anchor, .. } => composer.begin(line, anchor, Node::List(Vec::new()))?,
            Event::MappingStart { anchor_id: anchor, .. } => {
                composer.begin(line, anchor, Node::Map { map: Map::new(), key: None, merged: Vec::new() })?;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => composer.end(),
            _ => {}
        }
    }
    Ok(composer.root)
}

fn broken(line: usize, why: &str) -> YamlError {
    YamlError { line: small(line).max(1), why: why.to_owned() }
}

// === impl Composer ===

impl Composer {
    fn expects_key(&self) -> bool {
        matches!(self.open.last(), Some(Open { node: Node::Map { key: None, .. }, .. }))
    }

    fn key(&mut self, text: &str, key: String, line: u32) -> Result<(), YamlError> {
        let Some(Open { node: Node::Map { map, key: open, .. }, .. }) = self.open.last_mut() else { return Ok(()) };
        if key == MERGE || !map.contains_key(&key) {
            *open = Some((key, line));
            return Ok(());
        }
        if self.open.len() == 1 && ["apiVersion", "kind"].contains(&&*key) {
            let why = format!("a second object begins here: write a line with --- before it ({key} is there already)");
            return Err(YamlError { line, why });
        }
        let before = Lines::of(text).find(&format!("{}[{key:?}]", self.path())).unwrap_or(1) + self.first - 1;
        Err(YamlError { line, why: format!("{key} stands in line {before} already: put both under one {key}") })
    }

    /// The key of the innermost mapping.
    fn path(&self) -> String {
        let step = |open: &Open| match &open.node {
            Node::List(items) => format!("[{}]", items.len()),
            Node::Map { key, .. } => key.as_ref().map(|(key, _)| format!("[{key:?}]")).unwrap_or_default(),
        };
        self.open.iter().map(step).collect()
    }

    fn begin(&mut self, line: usize, anchor: usize, node: Node) -> Result<(), YamlError> {
        if self.expects_key() {
            return Err(broken(line, "a list or mapping cannot be a key"));
        }
        if self.open.len() >= MAX_DEPTH {
            return Err(broken(line, "more than 128 levels are nested here"));
        }
        self.open.push(Open { anchor, node });
        Ok(())
    }

    fn end(&mut self) {
        let Some(Open { anchor, node }) = self.open.pop() else { return };
        let value = match node {
            Node::List(items) => Value::Array(items),
            Node::Map { mut map, merged, .. } => {
                for (key, value) in merged.into_iter().flat_map(entries) {
                    map.entry(key).or_insert(value);
                }
                Value::Object(map)
            }
        };
        self.remember(anchor, &value);
        self.add(value);
    }

    fn remember(&mut self, anchor: usize, value: &Value) {
        if anchor != 0 {
            self.anchors.insert(anchor, value.clone());
        }
    }

    /// Adds a complete value.
    fn add(&mut self, value: Value) {
        match self.open.last_mut().map(|open| &mut open.node) {
            None => self.root = value,
            Some(Node::List(items)) => items.push(value),
            Some(Node::Map { map, key, merged }) => match key.take() {
                Some((key, _)) if key == MERGE => merged.push(value),
                Some((key, _)) => drop(map.insert(key, value)),
                None => {}
            },
        }
    }
}

/// The entries of a merged value, which is a mapping or a list of mappings. The first entry for a key wins.
fn entries(value: Value) -> Vec<(String, Value)> {
    match value {
        Value::Object(map) => map.into_iter().collect(),
        Value::Array(items) => items.into_iter().flat_map(entries).collect(),
        _ => Vec::new(),
    }
}

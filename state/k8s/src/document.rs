//! Splits a file into objects as `kubectl` does: documents between `---`, consecutive JSON objects, and the items of
//! lists.

mod part;

use std::sync::Arc;

use runtime::yaml::Aliases;
use serde_json::Value;

use self::part::Part;
use crate::{Refused, json, yaml};

/// Limit of nested lists.
const MAX_LISTS: usize = 4;

/// No `kind` or `apiVersion` is longer: a group has at most 253 letters, and a version 63.
const MAX_TYPE: usize = 317;

/// The text of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    /// The text.
    pub text: String,
    /// Whether the file is valid UTF-8. Invalid bytes are replaced by U+FFFD, and are accepted in comments.
    pub is_whole: bool,
}

/// An unparsed object, with its position.
#[derive(Debug, Clone, PartialEq)]
pub struct Document {
    /// The file's name; empty if it comes from an API server.
    pub file: Arc<str>,
    /// The line in which it begins, from 1; 0 if it comes from an API server.
    pub line: u32,
    /// The content.
    pub value: Value,
    part: Arc<Part>,
    /// The path in the text, if it is an item of a list.
    item: String,
}

/// A document that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreadable {
    /// The line of the error, from 1.
    pub line: u32,
    /// The error, and what to write instead.
    pub why: String,
}

/// The content of a file.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Reading {
    /// The valid documents, in order.
    pub documents: Vec<Document>,
    /// The invalid documents.
    pub unreadable: Vec<Unreadable>,
    /// Whether the file is empty or has an empty list. Unlike a file of comments this is probably an accident.
    pub is_blank: bool,
}

/// Parses the text of a file.
pub fn read(file: &Arc<str>, text: &Text) -> Reading {
    let mut reading = Reading { is_blank: true, ..Reading::default() };
    let mut aliases = Aliases::default();
    for (first, part) in parts(&text.text) {
        let is_content = |line: &str| !line.trim().is_empty();
        let is_aside = |line: &str| line.trim_start().starts_with('#') || line.starts_with('%');
        reading.is_blank &= !part.lines().any(is_content);
        if part.lines().filter(|line| is_content(line)).all(is_aside) {
            continue;
        }
        let (values, broken) = values(&part, first, text.is_whole, &mut aliases);
        for (line, value, part) in values {
            let (file, part) = (Arc::clone(file), Arc::new(part));
            reading.flatten(Document { file, line, value, part, item: String::new() }, 0);
        }
        reading.unreadable.extend(broken.map(|broken| Unreadable { line: broken.line, why: broken.why }));
    }
    reading
}

/// The values of a part, each with its line and its text.
fn values(
    text: &str,
    first: u32,
    is_whole: bool,
    aliases: &mut Aliases,
) -> (Vec<(u32, Value, Part)>, Option<yaml::YamlError>) {
    let mut not_json = None;
    if json::looks_like_json(text) && is_whole {
        let found = json::values(text, first);
        // `{a: b}` is YAML and no JSON.
        if found.broken.is_none() || !found.values.is_empty() {
            let values = found.values.into_iter().map(|(line, value, text)| (line, value, Part::new(text, line)));
            return (values.collect(), found.broken);
        }
        not_json = found.broken;
    }
    match yaml::value(text, first, is_whole, aliases) {
        Ok(Value::Null) => (Vec::new(), None),
        Ok(value) => (vec![(first + begin(text), value, Part::new(text, first))], None),
        Err(broken) => (Vec::new(), not_json.or(Some(broken))),
    }
}

/// Go clients write `null` for a list, a map or a time that they leave out.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// The number of lines before the first content.
fn begin(text: &str) -> u32 {
    let is_content =
        |line: &str| !line.trim().is_empty() && !line.trim_start().starts_with('#') && !line.starts_with('%');
    let line = text.lines().position(is_content).unwrap_or_default();
    u32::try_from(line).unwrap_or(u32::MAX)
}

/// Splits the text at `---` and `...`, and returns the documents with the lines in which they begin. The markers are
/// replaced by spaces, so that an object on the same line is parsed, too.
fn parts(text: &str) -> Vec<(u32, String)> {
    // YAML also ends a line at a lone CR, so a marker can follow one.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut parts = vec![(1, String::new())];
    for (number, line) in (1u32..).zip(text.split_inclusive('\n')) {
        let rest = line.strip_prefix("---").or_else(|| line.strip_prefix("..."));
        if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\n'])) {
            // A tab here would count as indentation, which is an error.
            parts.push((number, format!("   {}", rest.replacen('\t', " ", 1))));
        } else if let Some((_, part)) = parts.last_mut() {
            part.push_str(line);
        }
    }
    parts
}

// === impl Reading ===

impl Reading {
    /// Adds an object, or each item of a list.
    fn flatten(&mut self, mut document: Document, depth: usize) {
        let kind = document.value.get("kind").and_then(Value::as_str).and_then(|kind| kind.strip_suffix("List"));
        let (kind, version) = (kind.map(str::to_owned), document.value.get("apiVersion").and_then(Value::as_str));
        // Every item may get a copy of both.
        let is_short = |text: &str| text.len() <= MAX_TYPE;
        let (kind, version) = (kind.filter(|it| is_short(it)), version.filter(|it| is_short(it)).map(str::to_owned));
        let (Some(kind), Some(items)) = (kind, document.value.get_mut("items")) else {
            return self.documents.push(document);
        };
        let items = match items {
            // `kubectl get` prints this if it finds nothing, for example in the wrong namespace.
            Value::Null => return self.is_blank = true,
            Value::Array(items) if items.is_empty() => return self.is_blank = true,
            Value::Array(items) if depth < MAX_LISTS => std::mem::take(items),
            _ => return self.documents.push(document),
        };
        for (index, mut value) in items.into_iter().enumerate() {
            if let (Value::Object(item), Some(version)) = (&mut value, &version) {
                // The API omits both fields in the items of a list.
                if !kind.is_empty() {
                    item.entry("apiVersion").or_insert_with(|| version.as_str().into());
                    item.entry("kind").or_insert_with(|| kind.as_str().into());
                }
            }
            let item = format!("{}items[{index}].", document.item);
            let line = document.part.line_of(&item).unwrap_or(document.line);
            let (file, part) = (Arc::clone(&document.file), Arc::clone(&document.part));
            self.flatten(Document { file, line, value, part, item }, depth + 1);
        }
    }
}

// === impl Document ===

impl Document {
    /// Creates a document from a saved copy.
    pub(crate) fn kept(file: Arc<str>, line: u32, value: Value) -> Self {
        Self { file, line, value, part: Arc::default(), item: String::new() }
    }

    /// Creates a document from an object of an API server.
    pub(crate) fn of_api(mut value: Value) -> Self {
        remove_nulls(&mut value);
        Self::kept("".into(), 0, value)
    }

    /// The file and the line in which it begins; `None` if it comes from an API server.
    pub(crate) fn place(&self) -> Option<(Arc<str>, u32)> {
        (self.line > 0).then(|| (Arc::clone(&self.file), self.line))
    }

    /// The line of a field, or of the nearest parent that exists.
    pub fn line_of(&self, path: &str) -> u32 {
        let path = format!("{}{path}", self.item);
        if path.is_empty() { self.line } else { self.part.line_of(&path).unwrap_or(self.line) }
    }

    /// The line of a refused field, and the refusal with a hint at its probable cause.
    pub fn describe(&self, refused: &Refused) -> (u32, String) {
        let line = self.line_of(&refused.path);
        let hint = match self.part.odd_space(line) {
            Some(hint) => format!("; {hint}"),
            None if refused.rule.contains("${") => "; it has a variable that was not filled in".to_owned(),
            None => String::new(),
        };
        (line, format!("{refused}{hint}"))
    }
}

#[cfg(test)]
mod tests;

//! Formats one event as text.

use std::fmt::{Debug, Write};

use tracing::Event;
use tracing::field::{Field, Visit};

use super::{LogFormat, without_passwords};

/// The fields of an event, in the order in which they are printed.
pub(super) struct Line(Vec<(String, Value)>);

enum Value {
    Text(String),
    /// A number or boolean, which is not quoted in JSON.
    Bare(String),
}

// === impl Line ===

impl Line {
    pub(super) fn of(event: &Event<'_>) -> Self {
        let metadata = event.metadata();
        let mut fields = Fields { message: String::new(), others: Vec::new() };
        event.record(&mut fields);
        let target = metadata.target();
        let subsys = target.split_once("::").map_or(target, |(krate, _)| krate);
        let mut parts = vec![
            ("level".to_owned(), Value::Text(level(*metadata.level()).to_owned())),
            ("msg".to_owned(), Value::Text(without_passwords(&fields.message))),
            ("subsys".to_owned(), Value::Text(subsys.replace('_', "-"))),
        ];
        parts.append(&mut fields.others);
        Self(parts)
    }

    /// Adds the process's ids, except those that the event sets itself.
    pub(super) fn ids(&mut self, ids: &[(&'static str, String)]) {
        for (name, value) in ids {
            if !self.0.iter().any(|(known, _)| known == name) {
                self.0.push(((*name).to_owned(), Value::Text(value.clone())));
            }
        }
    }

    /// Formats every field; the caller adds the time.
    pub(super) fn render(&self, format: LogFormat) -> String {
        let mut text = String::new();
        for (index, (name, value)) in self.0.iter().enumerate() {
            // Writing to a string does not fail.
            let _ = match (format, value) {
                (LogFormat::Text, Value::Bare(value)) => write!(text, "{}{name}={value}", gap(index, " ")),
                (LogFormat::Text, Value::Text(value)) => write!(text, "{}{name}={}", gap(index, " "), logfmt(value)),
                (LogFormat::Json, Value::Bare(value)) => write!(text, "{}\"{name}\":{value}", gap(index, ",")),
                (LogFormat::Json, Value::Text(value)) => {
                    write!(text, "{}\"{name}\":\"{}\"", gap(index, ","), json(value))
                }
            };
        }
        text
    }
}

fn gap(index: usize, separator: &'static str) -> &'static str {
    if index == 0 { "" } else { separator }
}

fn level(level: tracing::Level) -> &'static str {
    match level {
        tracing::Level::ERROR => "error",
        tracing::Level::WARN => "warning",
        tracing::Level::INFO => "info",
        tracing::Level::DEBUG => "debug",
        tracing::Level::TRACE => "trace",
    }
}

/// Quotes the value if necessary and escapes control characters.
fn logfmt(value: &str) -> String {
    let plain = |c: char| !c.is_control() && !c.is_whitespace() && !"=\"\\".contains(c);
    if !value.is_empty() && value.chars().all(plain) {
        return value.to_owned();
    }
    let mut text = String::from('"');
    for c in value.chars() {
        if c.is_control() || "\"\\".contains(c) { text.extend(c.escape_debug()) } else { text.push(c) }
    }
    text + "\""
}

fn json(value: &str) -> String {
    let mut text = String::new();
    for c in value.chars() {
        match c {
            '"' => text += "\\\"",
            '\\' => text += "\\\\",
            '\n' => text += "\\n",
            c if c.is_control() => drop(write!(text, "\\u{:04x}", u32::from(c))),
            c => text.push(c),
        }
    }
    text
}

struct Fields {
    message: String,
    others: Vec<(String, Value)>,
}

impl Fields {
    fn add(&mut self, field: &Field, value: Value) {
        let name = field.name().trim_start_matches("r#");
        // Every line already has these names, so append `_`.
        let name =
            if matches!(name, "time" | "level" | "msg" | "subsys") { format!("{name}_") } else { name.to_owned() };
        self.others.push((name, value));
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = without_passwords(&format!("{value:?}"));
        if field.name() == "message" { self.message = text } else { self.add(field, Value::Text(text)) }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let text = without_passwords(value);
        if field.name() == "message" { self.message = text } else { self.add(field, Value::Text(text)) }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, Value::Bare(value.to_string()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, Value::Bare(value.to_string()));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, Value::Bare(value.to_string()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_forge_a_line_or_steer_a_terminal() {
        let forged = "x\ntime=1 level=error msg=forged \x1b[2J\"";
        let text = Line(vec![("key".to_owned(), Value::Text(forged.to_owned()))]);
        assert_eq!(text.render(LogFormat::Text), "key=\"x\\ntime=1 level=error msg=forged \\u{1b}[2J\\\"\"");
        assert_eq!(text.render(LogFormat::Json), "\"key\":\"x\\ntime=1 level=error msg=forged \\u001b[2J\\\"\"");
        assert_eq!(logfmt("plain/value:1"), "plain/value:1");
        assert_eq!(logfmt(""), "\"\"");
    }
}

//! Parses the output of `--help` into one [`Offer`] for each command, flag and argument.
//!
//! Each offer can also be written as a line of text, so that the offers of a release can be saved and compared:
//! ```text
//! causeway kvstore get: <1>
//! causeway status: --socket-path -H VALUE $CAUSEWAY_SOCK
//! causeway status: --output -o VALUE {json,table,yaml}
//! ```
//! Defaults and descriptions are omitted, because they may change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Whether a flag takes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    Never,
    May,
    Must,
}

/// A command, flag or argument.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Offer {
    /// The command, such as `causeway kvstore get`.
    pub(super) command: String,
    /// All names of a flag; `<1>` for the first argument; empty for the command itself.
    pub(super) names: BTreeSet<String>,
    pub(super) value: Value,
    pub(super) required: bool,
    /// Whether it can be given several times.
    pub(super) many: bool,
    /// The accepted values, if only certain ones are accepted.
    pub(super) choices: BTreeSet<String>,
    /// The environment variable that sets it.
    pub(super) variable: Option<String>,
}

/// The help of one command.
#[derive(Debug)]
pub(super) struct Help {
    pub(super) offers: Vec<Offer>,
    pub(super) subcommands: Vec<String>,
}

/// Maximum indentation of a line that names a flag, argument or subcommand. Descriptions are indented more.
const ITEM_INDENT: usize = 6;

// === impl Help ===

impl Help {
    /// Parses the output of `COMMAND --help`.
    pub(super) fn parse(command: &str, text: &str) -> Self {
        let usage = text.lines().find(|line| line.starts_with("Usage: ")).unwrap_or_default();
        let mut help = Self { offers: vec![Offer::new(command)], subcommands: Vec::new() };
        let (mut section, mut arguments) = ("", 0);
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            let indent = line.len() - line.trim_start().len();
            if indent == 0 && line.ends_with(':') {
                section = line;
            }
            if section.is_empty() || indent == 0 || indent > ITEM_INDENT {
                continue;
            }
            let (spec, first) = line.trim_start().split_once("  ").unwrap_or((line.trim(), ""));
            let mut described = vec![first.trim()];
            while let Some(more) = lines.next_if(|line| line.trim().is_empty() || line.starts_with("       ")) {
                described.push(more.trim());
            }
            match section {
                "Commands:" => help.subcommands.extend((spec != "help").then(|| spec.to_owned())),
                "Arguments:" => {
                    arguments += 1;
                    let names = [format!("<{arguments}>")].into();
                    let required = spec.starts_with('<');
                    // An argument is itself a value, so it takes none.
                    let value = Value::Never;
                    help.offers.push(Offer { names, required, value, ..Offer::read(command, spec, &described) });
                }
                _ if spec.starts_with('-') => {
                    let mut offer = Offer::read(command, spec, &described);
                    offer.required = usage.split(' ').any(|word| offer.names.contains(word));
                    help.offers.push(offer);
                }
                _ => {}
            }
        }
        help
    }
}

// === impl Offer ===

impl Offer {
    fn new(command: &str) -> Self {
        Self {
            command: command.to_owned(),
            names: BTreeSet::new(),
            value: Value::Never,
            required: false,
            many: false,
            choices: BTreeSet::new(),
            variable: None,
        }
    }

    /// Parses the line that names it, such as `-o, --output <OUTPUT>`, and the lines that describe it.
    fn read(command: &str, spec: &str, described: &[&str]) -> Self {
        let text = described.join(" ");
        let note = |name: &str| {
            let (_, rest) = text.split_once(&format!("[{name}: "))?;
            rest.split_once(']').map(|(note, _)| note)
        };
        let list = |note: &str| note.split(',').map(|word| word.trim().to_owned()).collect::<Vec<_>>();
        let mut names: BTreeSet<String> = spec
            .split(", ")
            .filter_map(|name| name.split([' ', '=', '[', '<', '.']).next().filter(|name| name.starts_with('-')))
            .map(str::to_owned)
            .collect();
        names.extend(["aliases", "alias", "short aliases"].iter().filter_map(|name| note(name)).flat_map(list));
        // Possible values are listed either in one line, or one per line with a description.
        let mut choices: BTreeSet<String> = note("possible values").into_iter().flat_map(list).collect();
        let explained = described.iter().skip_while(|line| **line != "Possible values:");
        choices.extend(
            explained.filter_map(|line| line.strip_prefix("- ")?.split(':').next()).map(|word| word.trim().to_owned()),
        );
        let value = match (spec.contains("[=") || spec.contains("[<"), spec.contains('<')) {
            (true, _) => Value::May,
            (false, true) => Value::Must,
            _ => Value::Never,
        };
        let variable = note("env").map(|note| note.split('=').next().unwrap_or_default().to_owned());
        Self { names, value, choices, variable, many: spec.ends_with("..."), ..Self::new(command) }
    }

    /// Parses a line written by [`fmt::Display`].
    pub(super) fn from_line(line: &str) -> Option<Self> {
        let Some((command, words)) = line.split_once(": ") else {
            return line.starts_with("causeway").then(|| Self::new(line));
        };
        let mut offer = Self::new(command);
        for word in words.split(' ') {
            match word {
                "VALUE" => offer.value = Value::Must,
                "[VALUE]" => offer.value = Value::May,
                "required" => offer.required = true,
                "..." => offer.many = true,
                _ if word.starts_with(['-', '<']) => drop(offer.names.insert(word.to_owned())),
                _ if word.starts_with('$') => offer.variable = Some(word[1..].to_owned()),
                _ => {
                    let choices = word.strip_prefix('{')?.strip_suffix('}')?;
                    offer.choices = choices.split(',').map(str::to_owned).collect();
                }
            }
        }
        (!offer.names.is_empty()).then_some(offer)
    }

    /// Returns what a user of this offer would miss in today's build, if anything.
    pub(super) fn missing(&self, today: &BTreeMap<String, Vec<Self>>) -> Option<String> {
        let Self { command, names, .. } = self;
        let Some(offers) = today.get(command) else { return Some(format!("`{command}` is gone")) };
        let name = names.first()?;
        let Some(now) = offers.iter().find(|offer| offer.names.contains(name)) else {
            return Some(format!("`{command}` no longer takes {name}"));
        };
        let lost = |old: &BTreeSet<String>, new: &BTreeSet<String>| {
            old.difference(new).cloned().collect::<Vec<_>>().join(", ")
        };
        let (spellings, choices) = (lost(names, &now.names), lost(&self.choices, &now.choices));
        if !spellings.is_empty() {
            Some(format!("`{command}`: {name} can no longer be written {spellings}"))
        } else if self.value == Value::Never && now.value == Value::Must {
            Some(format!("`{command}`: {name} now needs a value"))
        } else if self.value != Value::Never && now.value == Value::Never {
            Some(format!("`{command}`: {name} no longer takes a value"))
        } else if self.value == Value::May && now.value == Value::Must {
            Some(format!("`{command}`: {name} can no longer stand without a value"))
        } else if !now.choices.is_empty() && (self.choices.is_empty() && self.value != Value::Never) {
            Some(format!("`{command}`: {name} took any value, and now only {}", lost(&now.choices, &BTreeSet::new())))
        } else if !now.choices.is_empty() && !choices.is_empty() {
            Some(format!("`{command}`: {name} no longer accepts {choices}"))
        } else if now.required && !self.required {
            Some(format!("`{command}` now needs {name}"))
        } else if self.many && !now.many {
            Some(format!("`{command}`: {name} can be given only once"))
        } else if self.variable.is_some() && self.variable != now.variable {
            Some(format!("`{command}`: {name} can no longer be set by {}", self.variable.as_deref()?))
        } else {
            None
        }
    }
}

impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.command)?;
        let mut words: Vec<String> = self.names.iter().cloned().collect();
        // Put the long name first.
        words.sort_by_key(|name| !name.starts_with("--"));
        match self.value {
            _ if self.names.iter().all(|name| name.starts_with('<')) => {}
            Value::Never => {}
            Value::May => words.push("[VALUE]".to_owned()),
            Value::Must => words.push("VALUE".to_owned()),
        }
        words.extend(self.many.then(|| "...".to_owned()));
        words.extend(self.required.then(|| "required".to_owned()));
        if !self.choices.is_empty() {
            words.push(format!("{{{}}}", self.choices.iter().cloned().collect::<Vec<_>>().join(",")));
        }
        words.extend(self.variable.as_ref().map(|name| format!("${name}")));
        if words.is_empty() { Ok(()) } else { write!(f, ": {}", words.join(" ")) }
    }
}

//! An option of a process, read from its clap definition.

use super::groups;

/// An option as documented.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProcessOption {
    /// The flag without its dashes, which is also the key in a file.
    pub(super) name: String,
    /// The description: one line, without a full stop.
    pub(super) meaning: String,
    /// The allowed values, if they are few and the description does not list them.
    pub(super) values: Vec<String>,
    /// The default value. An empty text means none.
    pub(super) default: Option<String>,
    /// The environment variables that set it, by precedence.
    pub(super) variables: Vec<String>,
}

/// The options of a process under their headings, in the order of its `--help`.
pub(super) fn grouped(process: &clap::Command) -> Vec<(&'static str, Vec<ProcessOption>)> {
    let options: Vec<_> = process.get_arguments().filter_map(ProcessOption::of).collect();
    let under =
        |heading| -> Vec<_> { options.iter().filter(|it| groups::heading(&it.name) == heading).cloned().collect() };
    groups::headings().map(|heading| (heading, under(heading))).filter(|(_, options)| !options.is_empty()).collect()
}

// === impl ProcessOption ===

impl ProcessOption {
    fn of(argument: &clap::Arg) -> Option<Self> {
        let name = argument.get_long().filter(|name| !["help", "version"].contains(name))?.to_owned();
        let text = argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
        let meaning = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let values = argument.get_possible_values();
        let values: Vec<_> = values.iter().map(|value| value.get_name().to_owned()).collect();
        // A flag without a value is true or false in files and variables.
        let told = |value: &String| meaning.contains(value.as_str());
        let values = if values.iter().all(told) || values == ["true", "false"] { Vec::new() } else { values };
        let default: Vec<_> = argument.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        let default = Some(default.join(",")).filter(|default| !default.is_empty());
        let general = format!("CAUSEWAY_{}", name.to_uppercase().replace('-', "_"));
        let own = argument.get_env().map(|name| name.to_string_lossy().into_owned());
        let variables = std::iter::once(general.clone()).chain(own.filter(|own| *own != general)).collect();
        Some(Self { name, meaning, values, default, variables })
    }

    /// The description, with the allowed values.
    pub(super) fn described(&self) -> String {
        if self.values.is_empty() {
            return self.meaning.clone();
        }
        format!("{}; one of {}", self.meaning, self.values.join(", "))
    }
}

//! Renders a configuration file with all options commented out.

use super::Process;
use super::option::{ProcessOption, grouped};

/// Width at which comments are wrapped.
const WIDTH: usize = 100;

/// Renders the file. Descriptions start with `# `, options with `#` alone, so that removing the `#` sets an option.
pub(super) fn file(process: Process, root: &clap::Command) -> String {
    let command = process.words().join(" ");
    let mut file = comment(&format!(
        "Options of `causeway {command}`, which reads this file with --config FILE. A key is the name of a flag. To set an \
         option, remove the # in front of its name. Every option is shown with its default, or with an example where it \
         has no fixed one. Flags and environment variables win over this file."
    ));
    for (heading, options) in grouped(process.command(root)) {
        file.push_str(&format!("\n# ---- {heading} ----\n"));
        // A file cannot set the options that name configuration files: they are read first.
        for option in options.iter().filter(|option| !["config", "config-dir"].contains(&option.name.as_str())) {
            file.push('\n');
            file.push_str(&entry(option));
        }
    }
    file
}

fn entry(option: &ProcessOption) -> String {
    let example = super::groups::example(&option.name);
    let note = if option.default.is_none() && example.is_some() { "; an example:" } else { "" };
    let variables = option.variables.join(" or $");
    let value = scalar(option.default.as_deref().or(example).unwrap_or_default());
    format!("{}# [${variables}{note}]\n#{}: {value}\n", comment(&option.described()), option.name)
}

/// Formats a value for YAML, in quotes if YAML requires them.
fn scalar(value: &str) -> String {
    if value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok() {
        return value.to_owned();
    }
    // A long text is folded, and only its first line would be a comment.
    let text = runtime::yaml::to_string(&value).map(|text| text.trim_end().to_owned());
    text.ok().filter(|text| !text.contains('\n')).unwrap_or_else(|| format!("{value:?}"))
}

fn comment(text: &str) -> String {
    let mut lines = vec![String::from("#")];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("it begins with one line");
        if line.len() + 1 + word.len() > WIDTH {
            lines.push(format!("# {word}"));
        } else {
            line.push(' ');
            line.push_str(word);
        }
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

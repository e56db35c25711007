//! Collects a process's options from five sources. In order of precedence: flag, environment variable, `--config-dir`,
//! `--config`, default.
//!
//! Values from every source are parsed in the same way ([`value`]): by the option's definition, and in all the
//! notations that people and other programs use.

mod file;
mod given;
mod refused;
#[cfg(test)]
mod tests;
mod value;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, ArgAction};

use crate::read_config_dir;

pub use refused::GatherError;

/// Prefixes of environment variables; the first one wins. Cilium's prefix is accepted so that its manifests still work.
const PREFIXES: [&str; 2] = ["CAUSEWAY_", "CILIUM_"];

/// A name within this edit distance of an option's name is treated as a typo, not as another program's option.
const SLIP: usize = 2;

/// The option names that are recognised.
#[derive(Clone, Copy)]
pub struct Known<'a> {
    /// The process, with its options.
    pub command: &'a clap::Command,
    /// Options of other processes that read the same files.
    pub others: &'a [String],
    /// Interprets an option of a program that ours replaces (such as Cilium). Takes name and value; returns `None` for
    /// an unknown name.
    pub foreign: &'a dyn Fn(&str, &str) -> Option<Foreign>,
}

/// The effect of another program's option, given its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Foreign {
    /// The value requests nothing.
    Idle,
    /// The value tunes something that we do not have, or that works differently.
    Ignored,
    /// The value requests a feature that we lack. The text names the feature and what to use instead.
    Lacking(&'static str),
}

/// The arguments of a process, collected from all sources.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gathered {
    /// All arguments. Those from files and the environment come first, so that a flag on the command line wins.
    pub arguments: Vec<OsString>,
    /// Files of `--config-dir` that match no option. There can be many when other programs share the ConfigMap.
    pub unknown: Vec<String>,
    /// One sentence for each option of `--config-dir` or of the environment that requests a feature we lack.
    pub lacking: Vec<String>,
    /// The names of the options that are [`Foreign::Ignored`].
    pub ignored: Vec<String>,
    /// The file or variable that set each option, for options that are not on the command line.
    pub origins: BTreeMap<String, String>,
}

/// Adds options from the environment, `--config-dir` and `--config` files to the `given` arguments. `names` lists the
/// names of all environment variables.
///
/// # Errors
///
/// When a file or the directory cannot be read, or contains an unknown option. In `--config-dir`, an unknown name is an
/// error only if it resembles one of our options.
pub fn gather(
    known: Known<'_>,
    given: &[OsString],
    environment: impl Fn(&str) -> Option<String>,
    names: impl Iterator<Item = String>,
) -> Result<Gathered, GatherError> {
    let from_environment = |name: &str| {
        let variable = |prefix: &&str| variable(prefix, name);
        PREFIXES.iter().map(variable).find_map(|name| Some((environment(&name)?, format!("${name}"))))
    };
    let options = known.options();
    let own: Vec<&str> = options.iter().map(|(name, _)| *name).collect();

    let mut configs = given::values_of(given, "config");
    if configs.is_empty() {
        let listed = from_environment("config").map(|(value, _)| value).unwrap_or_default();
        configs = listed.split(',').filter(|path| !path.is_empty()).map(OsString::from).collect();
    }
    let (mut gathered, mut files) = (Gathered::default(), BTreeMap::new());
    for path in configs.iter().filter(|_| own.contains(&"config")) {
        files.extend(file::read(Path::new(path), &own, known, &mut gathered.ignored)?);
    }

    let directory = given::values_of(given, "config-dir").into_iter().next();
    let directory = directory.or_else(|| from_environment("config-dir").map(|(value, _)| value.into()));
    if let Some(directory) = directory {
        let place = directory.to_string_lossy().into_owned();
        for (name, value) in read_config_dir(Path::new(&directory))? {
            let origin = format!("{place}/{name}");
            if own.contains(&name.as_str()) {
                files.insert(name, (value, origin));
                continue;
            }
            if known.others.contains(&name) {
                continue;
            }
            match (known.foreign)(&name, &value) {
                Some(Foreign::Idle) => {}
                Some(Foreign::Ignored) => gathered.ignored.push(name),
                Some(Foreign::Lacking(what)) => gathered.lacking.push(format!("{origin} is {value:?}: {what}")),
                None => match slip(&own, &name) {
                    Some(meant) => return Err(GatherError::Slip { name, place, meant }),
                    None => gathered.unknown.push(name),
                },
            }
        }
    }

    for (name, arg) in options {
        let file = files.remove(name);
        if given::is_given(given, name) {
            continue;
        }
        if let Some((value, origin)) = from_environment(name).or(file) {
            gathered.arguments.extend(argument(name, arg, value, &origin)?);
            gathered.origins.insert(name.to_owned(), origin);
        }
    }
    let names: Vec<String> = names.collect();
    for name in &names {
        let option = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).map(plain);
        let option = option.filter(|option| !own.contains(&option.as_str()) && !known.others.contains(option));
        let (Some(option), Some(value)) = (option, environment(name)) else { continue };
        match (known.foreign)(&option, &value) {
            Some(Foreign::Ignored) => gathered.ignored.push(option),
            Some(Foreign::Lacking(what)) => gathered.lacking.push(format!("${name} is {value:?}: {what}")),
            Some(Foreign::Idle) | None => {}
        }
    }
    check_environment(&own, names.into_iter())?;
    gathered.arguments.extend(given::tidy(known, given, &mut gathered.ignored)?);
    Ok(gathered)
}

/// The sentence about [`Gathered::ignored`].
#[must_use]
pub fn about_ignored(names: &[String]) -> String {
    format!("these options of Cilium have no effect, and can be removed: {}", names.join(", "))
}

// === impl Known ===

impl<'a> Known<'a> {
    /// The process's own options, by name.
    fn options(self) -> Vec<(&'a str, &'a Arg)> {
        self.command.get_arguments().filter_map(|arg| Some((arg.get_long()?, arg))).collect()
    }
}

/// Converts an option from a file or variable to an argument. Returns `None` for a switch that is off, and for a value
/// that means the default.
fn argument(name: &str, arg: &Arg, value: String, origin: &str) -> Result<Option<OsString>, GatherError> {
    if matches!(arg.get_action(), ArgAction::SetTrue) {
        let Some(on) = crate::option_values::truth(&value) else {
            return Err(GatherError::Switch { name: name.to_owned(), place: origin.to_owned(), value });
        };
        return Ok(on.then(|| format!("--{name}").into()));
    }
    Ok(value::read(arg, &value).map(|value| format!("--{name}={value}").into()))
}

/// Checks for misspelled options. Only variables with our own prefix are checked: Cilium's are meant for its programs,
/// too.
fn check_environment(known: &[&str], names: impl Iterator<Item = String>) -> Result<(), GatherError> {
    for name in names {
        let Some(rest) = name.strip_prefix(PREFIXES[0]) else { continue };
        let option = rest.to_lowercase().replace('_', "-");
        if !known.contains(&option.as_str())
            && let Some(meant) = slip(known, &option)
        {
            let (place, meant) = ("the environment".to_owned(), variable(PREFIXES[0], &meant));
            return Err(GatherError::Slip { name, place, meant });
        }
    }
    Ok(())
}

fn variable(prefix: &str, option: &str) -> String {
    format!("{prefix}{}", option.to_uppercase().replace('-', "_"))
}

/// The option that a misspelled name probably means.
fn slip(options: &[&str], name: &str) -> Option<String> {
    let far = |option: &&&str| strsim::levenshtein(option, &plain(name));
    let nearest = options.iter().min_by_key(far)?;
    // In a short name, two letters are too large a part: allow one edit per four letters.
    let allowed = SLIP.min(nearest.len() / 4);
    (far(&nearest) <= allowed).then(|| (*nearest).to_owned())
}

fn plain(text: &str) -> String {
    text.to_lowercase().replace(['_', '.'], "-")
}

//! Suggestions for an unknown command: the replacement of a Cilium command, or the most similar name.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory};

use super::replacements::INSTEAD;
use crate::Args;

/// The message for an unknown command; `None` for other errors.
pub(super) fn answer(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let root = Args::command();
    let (kind, only_known) = match error.kind() {
        ErrorKind::InvalidSubcommand => (ContextKind::InvalidSubcommand, false),
        // A command without subcommands reports them as arguments.
        ErrorKind::UnknownArgument => (ContextKind::InvalidArg, true),
        _ => return None,
    };
    let Some(ContextValue::String(unknown)) = error.get(kind) else { return None };
    let path = path(&root, words, unknown);
    let asked = path.iter().map(String::as_str).chain([unknown.as_str()]).collect::<Vec<_>>().join(" ");
    match instead(&asked) {
        Some(sentence) => Some(sentence),
        None if only_known => None,
        None => Some(nearest(&root, &path, unknown, &asked)),
    }
}

/// The replacement for a command of Cilium.
fn instead(asked: &str) -> Option<String> {
    let covers =
        |command: &str| asked.strip_prefix(command).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    let rows = INSTEAD.iter().filter(|(command, _)| covers(command));
    rows.max_by_key(|(command, _)| command.len()).map(|(command, what)| format!("`causeway {command}`: {what}"))
}

/// The known part of the command.
fn path(root: &Command, words: &[OsString], unknown: &str) -> Vec<String> {
    let (mut at, mut path) = (root, Vec::new());
    for word in words.iter().skip(1).filter_map(|word| word.to_str()) {
        if let Some(next) = at.find_subcommand(word) {
            at = next;
            path.push(next.get_name().to_owned());
        } else if word == unknown {
            break;
        }
    }
    path
}

fn nearest(root: &Command, path: &[String], unknown: &str, asked: &str) -> String {
    let here = path.iter().fold(root, |command, name| command.find_subcommand(name).unwrap_or(command));
    let start = ["causeway"].into_iter().chain(path.iter().map(String::as_str)).collect::<Vec<_>>().join(" ");
    // The same name below another command is a better suggestion than a similar name here.
    let elsewhere = find(here, unknown, &start).or_else(|| find(root, unknown, "causeway"));
    let near = |command: &&Command| strsim::levenshtein(command.get_name(), &unknown.to_lowercase());
    let visible = here.get_subcommands().filter(|command| !command.is_hide_set());
    let nearest = visible.min_by_key(near).map(|command| format!("{start} {}", command.get_name()));
    match elsewhere.or(nearest) {
        Some(meant) => {
            format!("there is no `causeway {asked}`: did you mean `{meant}`? `{start} --help` lists all commands")
        }
        None => format!("there is no `causeway {asked}`; see `{start} --help`"),
    }
}

/// The full path of the first subcommand with this name.
fn find(command: &Command, name: &str, start: &str) -> Option<String> {
    command.get_subcommands().filter(|below| !below.is_hide_set()).find_map(|below| {
        let shown = format!("{start} {}", below.get_name());
        if below.get_name() == name { Some(shown) } else { find(below, name, &shown) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(line: &str) -> Option<String> {
        let words: Vec<OsString> = format!("causeway {line}").split(' ').map(OsString::from).collect();
        let error = Args::command().try_get_matches_from(&words).err()?;
        answer(&error, &words)
    }

    #[test]
    fn the_nearest_command_is_named() {
        for (line, meant) in [
            ("endpont list", "`causeway endpoint`?"),
            ("endpoint lst", "`causeway endpoint list`?"),
            ("ipcache list", "`causeway bpf ipcache`?"),
            ("bpf --bpf-root /x ipcahe list", "`causeway bpf ipcache`?"),
            ("ct list", "`causeway bpf ct`?"),
        ] {
            let told = told(line).unwrap_or_default();
            assert!(told.contains(meant), "{line}: {told}");
        }
        assert_eq!(told("endpoint list"), None);
        assert_eq!(told("endpoint list --frob"), None);
    }

    #[test]
    fn commands_of_ciliums_that_are_not_there_say_what_is() {
        for line in ["debuginfo", "endpoint labels 7", "config PolicyAuditMode=true", "bpf nat flush", "fqdn names"] {
            let told = told(line).unwrap_or_default();
            assert!(!told.contains("did you mean") && told.contains("`: "), "{line}: {told}");
        }
        for (at, (command, what)) in INSTEAD.iter().enumerate() {
            assert!(!what.ends_with('.') && INSTEAD[..at].iter().all(|(other, _)| other != command), "{command}");
            let words = command.split(' ').map(str::to_owned).collect::<Vec<_>>();
            let there = words.iter().try_fold(Args::command(), |at, word| at.find_subcommand(word).cloned());
            // For an existing command the hint is about its missing subcommands.
            assert!(there.is_none_or(|there| there.has_subcommands()), "{command} exists");
        }
    }

    /// Every command of `cilium-dbg` either works or has a hint.
    #[test]
    fn no_command_of_ciliums_is_unknown() {
        let known = include_str!("cilium_dbg.txt");
        for line in known.lines() {
            let mut words = vec!["causeway"];
            words.extend(line.split(' '));
            let exists =
                line.split(' ').try_fold(Args::command(), |at, word| at.find_subcommand(word).cloned()).is_some();
            let told = told(line).unwrap_or_default();
            assert!(exists || (!told.is_empty() && !told.contains("did you mean")), "{line}: {told}");
        }
    }
}

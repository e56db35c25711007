//! Gathers the options of a process from the environment, `--config-dir` and `--config`.

#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::CommandFactory;
use runtime::{Gathered, Known};

use crate::Args;

/// The commands that read configuration files: the processes, and `preflight`, which checks the agent's options.
pub(crate) const PROCESSES: [&[&str]; 7] = [
    &["agent"],
    &["preflight"],
    &["operator"],
    &["join-server"],
    &["hubble", "relay"],
    &["clustermesh-apiserver", "clustermesh"],
    &["clustermesh-apiserver", "kvstoremesh"],
];

/// Adds options from other sources to the arguments. Warns about those that have no effect.
pub(crate) fn add(given: Vec<OsString>) -> anyhow::Result<(Vec<OsString>, Gathered)> {
    let Some((mut words, mut gathered)) = gather(&given)? else { return Ok((given, Gathered::default())) };
    for name in &gathered.unknown {
        eprintln!("warning: --config-dir has a file {name:?}, which is no option of `causeway {}`", shown(&words));
    }
    for sentence in &gathered.lacking {
        eprintln!("warning: {sentence}");
    }
    if !gathered.ignored.is_empty() {
        eprintln!("warning: {}", runtime::about_ignored(&gathered.ignored));
    }
    words.append(&mut gathered.arguments);
    Ok((words, gathered))
}

/// Gathers the options of a process; `None` if the command is not a process.
fn gather(given: &[OsString]) -> anyhow::Result<Option<(Vec<OsString>, Gathered)>> {
    let is_named = |names: &&&[&str]| {
        names.iter().enumerate().all(|(at, name)| given.get(at + 1).is_some_and(|word| word == name))
    };
    let Some(names) = PROCESSES.iter().find(is_named) else { return Ok(None) };
    let command = Args::command();
    let find = |names: &&[&str]| names.iter().try_fold(&command, |command, name| command.find_subcommand(name));
    let Some(process) = find(names) else { return Ok(None) };
    let options = PROCESSES.iter().filter_map(find).flat_map(clap::Command::get_arguments);
    let others: Vec<String> = options.filter_map(|arg| arg.get_long().map(str::to_owned)).collect();
    let (words, rest) = given.split_at(1 + names.len());
    let mut rest = rest.to_vec();
    if names == &["preflight"] {
        diagnostics::preflight::add_installed_files(process, &mut rest);
    }
    let known = Known { command: process, others: &others, foreign: &agent::meaning_in_cilium };
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let gathered = runtime::gather_arguments(known, &rest, |name| std::env::var(name).ok(), variables)?;
    Ok(Some((words.to_vec(), gathered)))
}

/// The command that starts the process.
fn shown(words: &[OsString]) -> String {
    words.iter().skip(1).map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

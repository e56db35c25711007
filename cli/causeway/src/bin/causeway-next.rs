//! `causeway-next`: the same program with another layout of the conntrack map. With the feature `chaos`,
//! `--chaos-clock=FILE` gives it a clock whose speed can be changed. For tests.
//!
//! All that differs is chosen here, so that this binary costs one more link and no second build of any crate.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;

const CLOCK: &str = "--chaos-clock";

fn main() -> ExitCode {
    datapath::become_next_version();
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    let clock = if cfg!(feature = "chaos") { take_clock(&mut arguments) } else { None };
    causeway::main_with(arguments, &|| {
        clock.clone().map_or(Ok(()), runtime::follow_clock).context("obey --chaos-clock")
    })
}

/// Removes the flag from the arguments, and returns its file.
fn take_clock(arguments: &mut Vec<OsString>) -> Option<PathBuf> {
    if let Some(index) = arguments.windows(2).position(|pair| pair[0] == CLOCK) {
        return arguments.drain(index..index + 2).next_back().map(PathBuf::from);
    }
    let file = |argument: &OsString| Some(PathBuf::from(argument.to_str()?.strip_prefix(CLOCK)?.strip_prefix('=')?));
    let index = arguments.iter().position(|argument| file(argument).is_some())?;
    file(&arguments.remove(index))
}

//! The Envoy that agents find, and the processes of it that they start.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::process::{find_program, processes_of};

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

/// The one that `cargo xtask setup` has installed, or else one in the search path.
pub fn program() -> Option<PathBuf> {
    let installed = crate::binaries::own_folder()?.with_file_name("envoy/envoy/_bin/envoy");
    installed.is_file().then_some(installed).or_else(|| find_program("envoy"))
}

/// The search path, with its folder.
pub(crate) fn search_path() -> OsString {
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let folder = program().and_then(|program| Some(program.parent()?.to_owned()));
    std::env::join_paths(folder.into_iter().chain(std::env::split_paths(&inherited))).unwrap_or(inherited)
}

/// The Envoys that run in a network namespace of ours. They outlive their agents.
pub fn processes(netns: &str) -> Vec<i32> {
    processes_of("envoy", netns)
}

/// Kills those processes, and returns them.
///
/// # Errors
/// When one has ended meanwhile.
pub fn kill(netns: &str) -> anyhow::Result<Vec<i32>> {
    let all = processes(netns);
    all.iter().try_for_each(|pid| signal::kill(Pid::from_raw(*pid), Signal::SIGKILL))?;
    Ok(all)
}

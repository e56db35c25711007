//! The release whose defaults this host has. A host that joins gets those of its server.
//!
//! They stand in the agent's directory and not among its options, because earlier releases refuse an option that they lack.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use model::{Defaults, Release};

use crate::{Layout, files, options_of};

/// The `--lib-dir` of this host's agent.
///
/// # Errors
///
/// When its options cannot be read.
pub fn lib_dir(layout: &Layout) -> Result<PathBuf> {
    Ok(lib_dir_of(&options_of(layout, "agent")?))
}

pub(crate) fn lib_dir_of(options: &BTreeMap<String, String>) -> PathBuf {
    options.get("lib-dir").map_or("/var/lib/causeway".into(), PathBuf::from)
}

/// The defaults that the agent remembers. Before its first start they are the newest; if only an earlier release has run, those of 0.3.0.
///
/// # Errors
///
/// When the file cannot be read.
pub fn remembered_defaults(layout: &Layout) -> Result<Defaults> {
    defaults_in(&lib_dir(layout)?)
}

pub(crate) fn defaults_in(lib_dir: &Path) -> Result<Defaults> {
    let file = lib_dir.join(Defaults::FILE);
    let release = files::read(&file)?.map(|text| text.trim().parse::<Release>()).transpose();
    let advice = || format!("write the release whose defaults apply into {}, such as 0.3.0", file.display());
    let has_run = lib_dir.join(Defaults::REGISTRATION_FILE).exists();
    Ok(release.with_context(advice)?.map_or(Defaults::unremembered(has_run), Defaults::nearest))
}

/// Gives the agent these defaults from its next start on.
///
/// # Errors
///
/// When the file cannot be written.
pub fn remember_defaults(layout: &Layout, defaults: Defaults) -> Result<()> {
    let folder = lib_dir(layout)?;
    runtime::Folder::State.make(&folder).with_context(|| format!("make {}", folder.display()))?;
    files::write(&folder.join(Defaults::FILE), &format!("{defaults}\n"), files::PUBLIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The package restarts the join server before the agent.
    #[test]
    fn an_agent_that_has_remembered_nothing_is_of_0_3() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(defaults_in(folder.path()).unwrap(), Defaults::NEWEST);
        std::fs::write(folder.path().join("registration-id"), "1").unwrap();
        assert_eq!(defaults_in(folder.path()).unwrap(), Defaults::V0_3);
        std::fs::write(folder.path().join(Defaults::FILE), "0.2.0\n").unwrap();
        assert_eq!(defaults_in(folder.path()).unwrap(), Defaults::V0_2);
    }
}

//! Takes back the preparation of a plain host: after the next upgrade, or if the host has not gone back after all.

use anyhow::Result;
use cli_support::output::{print, visible};

use super::applied;
use super::marked_lines::MarkedFile;
use super::options_file;
use crate::commands::host::Host;

/// In the order of an upgrade.
const UNITS: [&str; 4] = ["causeway-operator", "causeway-apiserver", "causeway-join", "causeway-agent"];

pub(super) fn run(host: &Host) -> Result<()> {
    let layout = host.layout();
    let mut changed = Vec::new();
    let mut said = String::new();
    for path in options_file::paths(&layout).into_iter().chain([layout.store()]) {
        let mut file = MarkedFile::read(&path)?;
        let keys = Vec::from_iter(file.undo()?);
        if !keys.is_empty() {
            said += &format!("{} has these again: {}\n", path.display(), visible(&keys.join(", ")));
        }
        changed.extend(file.has_changed().then_some(file));
    }
    changed.iter().try_for_each(MarkedFile::write)?;
    applied::remove(&layout)?;
    if changed.is_empty() {
        return print("No option was turned off on this host.\n");
    }
    if changed.iter().any(|file| file.path() == layout.store()) {
        bootstrap::restart(&["causeway-store"])?;
    }
    bootstrap::restart(&UNITS)?;
    print(&format!(
        "{said}The units that run have restarted; `causeway status --wait` waits for them. If this host has had Hubble's relay: \
         systemctl enable --now causeway-hubble-relay\n"
    ))
}
